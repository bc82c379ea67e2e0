// A strict CSI plugin for the tests. It is written on the official bindings, so it shares no code with encamp's client.
//
// All its processes share the directory STORE, which stands for the storage system:
//
//	volumes/ID/                  the data, which the node service bind-mounts
//	attached/ID/NODE             \
//	staged/ID/NODE                } one file for each step that has not been undone
//	published/ID/NODE/TARGET     /
//	calls                        a line for each call about a volume
//	violations                   a line for each call that the specification forbids at that moment
//	off/NODE                     the test has switched this node off, so it may be detached without unmounting
//	faults/METHOD                what goes wrong while the file exists: hang, die, lie, or the name of a status code;
//	                             with the prefix "after-", the call takes effect first
//
// Settings are in the environment: ZONE, MAX_VOLUMES, SECRET (the password that calls must have), and LACKS, a list of
// controller, attach and stage.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var (
	endpoint = flag.String("endpoint", os.Getenv("CSI_ENDPOINT"), "")
	nodeID   = flag.String("nodeid", "", "")
)

type plugin struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
}

func main() {
	flag.Parse()
	listener, err := net.Listen("unix", strings.TrimPrefix(*endpoint, "unix://"))
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(intercept))
	csi.RegisterIdentityServer(server, plugin{})
	csi.RegisterControllerServer(server, plugin{})
	csi.RegisterNodeServer(server, plugin{})
	log.Fatal(server.Serve(listener))
}

func has(feature string) bool { return !strings.Contains(os.Getenv("LACKS"), feature) }

func at(parts ...string) string { return filepath.Join(os.Getenv("STORE"), filepath.Join(parts...)) }

func exists(parts ...string) bool {
	_, err := os.Stat(at(parts...))
	return err == nil
}

func names(parts ...string) (found []string) {
	entries, _ := os.ReadDir(at(parts...))
	for _, each := range entries {
		found = append(found, each.Name())
	}
	return found
}

func note(text string, parts ...string) {
	os.MkdirAll(filepath.Dir(at(parts...)), 0o755)
	file, err := os.OpenFile(at(parts...), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	fmt.Fprintln(file, text)
}

func violation(format string, values ...any) error {
	note(fmt.Sprintf(format, values...), "violations")
	return status.Errorf(codes.FailedPrecondition, format, values...)
}

func fault(method string) string {
	text, _ := os.ReadFile(at("faults", method))
	return strings.TrimSpace(string(text))
}

// strike returns nil if the call may go on.
func strike(ctx context.Context, method, what string, request any) error {
	switch what {
	case "":
		return nil
	case "die":
		os.Remove(at("faults", method))
		os.Exit(3)
	case "hang":
		for strings.HasSuffix(fault(method), "hang") && ctx.Err() == nil {
			time.Sleep(20 * time.Millisecond)
		}
		return ctx.Err()
	}
	var code codes.Code
	if err := code.UnmarshalJSON([]byte(`"` + what + `"`)); err != nil {
		log.Fatal(err)
	}
	// careless plugins quote their requests
	return status.Errorf(code, "planted fault in %v", request)
}

func intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	method := path.Base(info.FullMethod)
	if err := checkRequest(method, request); err != nil {
		return nil, err
	}
	what, isAfter := strings.CutPrefix(fault(method), "after-")
	if what == "lie" {
		// an empty message is a valid answer to any call
		return &csi.NodePublishVolumeResponse{}, nil
	}
	if !isAfter {
		if err := strike(ctx, method, what, request); err != nil {
			return nil, err
		}
	}
	lock, err := os.Open(at())
	if err != nil {
		return nil, err
	}
	syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	answer, err := handle(ctx, request)
	lock.Close()
	if err == nil && isAfter {
		err = strike(ctx, method, what, request)
	}
	return answer, err
}

// checkRequest logs a call, and checks what all calls have in common.
func checkRequest(method string, request any) error {
	node := *nodeID
	if named, ok := request.(interface{ GetNodeId() string }); ok {
		node = named.GetNodeId()
	}
	if strings.Contains(method, "Volume") {
		note(method+" "+node, "calls")
	}
	isController := !strings.HasPrefix(method, "Node") && !strings.HasPrefix(method, "GetPlugin") && method != "Probe"
	if isController && !has("controller") ||
		strings.HasPrefix(method, "Controller") && strings.HasSuffix(method, "ublishVolume") && !has("attach") ||
		strings.HasSuffix(method, "tageVolume") && !has("stage") {
		return violation("%s is not among the capabilities", method)
	}
	if one, ok := request.(interface{ GetSecrets() map[string]string }); ok {
		if one.GetSecrets()["password"] != os.Getenv("SECRET") {
			return status.Error(codes.PermissionDenied, "wrong password")
		}
	}
	if one, ok := request.(interface{ GetVolumeCapability() *csi.VolumeCapability }); ok {
		if one.GetVolumeCapability().GetMount() == nil || one.GetVolumeCapability().GetAccessMode().GetMode() == 0 {
			return violation("%s has an incomplete capability", method)
		}
	}
	if one, ok := request.(interface {
		GetVolumeId() string
		GetVolumeContext() map[string]string
	}); ok {
		if !exists("volumes", one.GetVolumeId()) {
			return status.Errorf(codes.NotFound, "there is no volume %q", one.GetVolumeId())
		}
		if one.GetVolumeContext()["share"] != one.GetVolumeId() {
			return violation("%s lacks the volume_context", method)
		}
	}
	return nil
}

func (plugin) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (plugin) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: "strict.example", VendorVersion: "1.2.3"}, nil
}

func (plugin) GetPluginCapabilities(
	context.Context, *csi.GetPluginCapabilitiesRequest,
) (*csi.GetPluginCapabilitiesResponse, error) {
	kinds := []csi.PluginCapability_Service_Type{csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS}
	if has("controller") {
		kinds = append(kinds, csi.PluginCapability_Service_CONTROLLER_SERVICE)
	}
	answer := &csi.GetPluginCapabilitiesResponse{}
	for _, kind := range kinds {
		service := &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: kind}}
		answer.Capabilities = append(answer.Capabilities, &csi.PluginCapability{Type: service})
	}
	return answer, nil
}
