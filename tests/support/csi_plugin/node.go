package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
)

// mountedOn returns the nodes that are switched on and have staged or published a volume.
func mountedOn(id string) map[string]bool {
	found := map[string]bool{}
	for _, node := range append(names("staged", id), names("published", id)...) {
		if !exists("off", node) && (exists("staged", id, node) || len(names("published", id, node)) > 0) {
			found[node] = true
		}
	}
	return found
}

func isMounted(target string) bool {
	table, _ := os.ReadFile("/proc/self/mountinfo")
	return strings.Contains(string(table), " "+target+" ")
}

func bind(source, target string, readonly bool) error {
	if !isMounted(target) {
		if err := syscall.Mount(source, target, "", syscall.MS_BIND, ""); err != nil {
			return err
		}
	}
	if readonly {
		return syscall.Mount("", target, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, "")
	}
	return nil
}

func unmount(target string) error {
	if isMounted(target) {
		return syscall.Unmount(target, 0)
	}
	return nil
}

func short(target string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(target))) }

func checkReach(method, id string, publishContext map[string]string, capability *csi.VolumeCapability) error {
	if has("controller") && has("attach") && (!exists("attached", id, *nodeID) || publishContext["device"] != *nodeID) {
		return violation("%s on %s before the attach, or without the publish_context", method, *nodeID)
	}
	for node := range mountedOn(id) {
		if node != *nodeID && isSingleNode(capability) {
			return violation("%s is mounted on %s, and now on %s", id, node, *nodeID)
		}
	}
	return nil
}

func (plugin) NodeGetCapabilities(
	context.Context, *csi.NodeGetCapabilitiesRequest,
) (*csi.NodeGetCapabilitiesResponse, error) {
	if !has("stage") {
		return &csi.NodeGetCapabilitiesResponse{}, nil
	}
	rpc := &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME}
	one := &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: rpc}}
	return &csi.NodeGetCapabilitiesResponse{Capabilities: []*csi.NodeServiceCapability{one}}, nil
}

func (plugin) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	most, _ := strconv.ParseInt(os.Getenv("MAX_VOLUMES"), 10, 64)
	answer := &csi.NodeGetInfoResponse{NodeId: *nodeID, MaxVolumesPerNode: most}
	if zone := os.Getenv("ZONE"); zone != "" {
		answer.AccessibleTopology = &csi.Topology{Segments: map[string]string{"zone": zone}}
	}
	return answer, nil
}

func (plugin) NodeStageVolume(_ context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if err := checkReach("NodeStageVolume", r.VolumeId, r.PublishContext, r.VolumeCapability); err != nil {
		return nil, err
	}
	if _, err := os.Stat(r.StagingTargetPath); err != nil {
		return nil, violation("the caller must create the staging directory: %v", err)
	}
	mount := r.VolumeCapability.GetMount()
	note(mount.FsType+" "+strings.Join(mount.MountFlags, ","), "staged", r.VolumeId, *nodeID)
	return &csi.NodeStageVolumeResponse{}, bind(at("volumes", r.VolumeId), r.StagingTargetPath, false)
}

func (plugin) NodePublishVolume(
	_ context.Context, r *csi.NodePublishVolumeRequest,
) (*csi.NodePublishVolumeResponse, error) {
	if err := checkReach("NodePublishVolume", r.VolumeId, r.PublishContext, r.VolumeCapability); err != nil {
		return nil, err
	}
	source := at("volumes", r.VolumeId)
	if has("stage") {
		if source = r.StagingTargetPath; !isMounted(source) {
			return nil, violation("NodePublishVolume on %s before NodeStageVolume", *nodeID)
		}
	}
	for _, other := range names("published", r.VolumeId, *nodeID) {
		if other != short(r.TargetPath) && isSingleNode(r.VolumeCapability) {
			return nil, violation("%s is published twice on %s", r.VolumeId, *nodeID)
		}
	}
	if err := os.Mkdir(r.TargetPath, 0o755); err != nil && !os.IsExist(err) {
		return nil, violation("the caller must create the parent of the target: %v", err)
	}
	note("", "published", r.VolumeId, *nodeID, short(r.TargetPath))
	return &csi.NodePublishVolumeResponse{}, bind(source, r.TargetPath, r.Readonly)
}

func (plugin) NodeUnpublishVolume(
	_ context.Context, r *csi.NodeUnpublishVolumeRequest,
) (*csi.NodeUnpublishVolumeResponse, error) {
	if err := unmount(r.TargetPath); err != nil {
		return nil, err
	}
	syscall.Rmdir(r.TargetPath)
	return &csi.NodeUnpublishVolumeResponse{}, os.RemoveAll(at("published", r.VolumeId, *nodeID, short(r.TargetPath)))
}

func (plugin) NodeUnstageVolume(
	_ context.Context, r *csi.NodeUnstageVolumeRequest,
) (*csi.NodeUnstageVolumeResponse, error) {
	if len(names("published", r.VolumeId, *nodeID)) > 0 {
		return nil, violation("NodeUnstageVolume on %s before NodeUnpublishVolume", *nodeID)
	}
	if err := unmount(r.StagingTargetPath); err != nil {
		return nil, err
	}
	return &csi.NodeUnstageVolumeResponse{}, os.RemoveAll(at("staged", r.VolumeId, *nodeID))
}
