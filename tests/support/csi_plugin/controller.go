package main

import (
	"context"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func isSingleNode(capability *csi.VolumeCapability) bool {
	return capability.GetAccessMode().GetMode() <= csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY
}

func (plugin) ControllerGetCapabilities(
	context.Context, *csi.ControllerGetCapabilitiesRequest,
) (*csi.ControllerGetCapabilitiesResponse, error) {
	kinds := []csi.ControllerServiceCapability_RPC_Type{csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME}
	if has("attach") {
		kinds = append(kinds, csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME)
	}
	answer := &csi.ControllerGetCapabilitiesResponse{}
	for _, kind := range kinds {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: kind}}
		answer.Capabilities = append(answer.Capabilities, &csi.ControllerServiceCapability{Type: rpc})
	}
	return answer, nil
}

func (plugin) CreateVolume(_ context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	if r.Name == "" || len(r.VolumeCapabilities) == 0 || r.VolumeCapabilities[0].GetMount() == nil {
		return nil, violation("CreateVolume lacks a name or a capability")
	}
	if r.Parameters["tier"] == "unknown" {
		return nil, status.Error(codes.InvalidArgument, "there is no such tier")
	}
	id := "vol-" + r.Name
	volume := &csi.Volume{
		VolumeId:           id,
		CapacityBytes:      r.GetCapacityRange().GetRequiredBytes(),
		VolumeContext:      map[string]string{"share": id},
		AccessibleTopology: r.GetAccessibilityRequirements().GetRequisite(),
	}
	if err := os.MkdirAll(at("volumes", id), 0o755); err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: volume}, os.Chmod(at("volumes", id), 0o777)
}

func (plugin) DeleteVolume(_ context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	if r.VolumeId == "" || len(names("attached", r.VolumeId)) > 0 || len(mountedOn(r.VolumeId)) > 0 {
		return nil, violation("DeleteVolume of %q, which is in use", r.VolumeId)
	}
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(at("volumes", r.VolumeId))
}

func (plugin) ValidateVolumeCapabilities(
	_ context.Context, r *csi.ValidateVolumeCapabilitiesRequest,
) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	confirmed := &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.VolumeCapabilities}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: confirmed}, nil
}

func (plugin) ControllerPublishVolume(
	_ context.Context, r *csi.ControllerPublishVolumeRequest,
) (*csi.ControllerPublishVolumeResponse, error) {
	for _, node := range names("attached", r.VolumeId) {
		if node != r.NodeId && isSingleNode(r.VolumeCapability) {
			return nil, violation("%s is attached to %s, and now to %s", r.VolumeId, node, r.NodeId)
		}
	}
	if r.NodeId == "" || r.Readonly {
		return nil, violation("ControllerPublishVolume lacks a node, or uses PUBLISH_READONLY")
	}
	note("", "attached", r.VolumeId, r.NodeId)
	return &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{"device": r.NodeId}}, nil
}

func (plugin) ControllerUnpublishVolume(
	_ context.Context, r *csi.ControllerUnpublishVolumeRequest,
) (*csi.ControllerUnpublishVolumeResponse, error) {
	if r.NodeId == "" {
		return nil, violation("ControllerUnpublishVolume would detach %s from all nodes", r.VolumeId)
	}
	if mountedOn(r.VolumeId)[r.NodeId] {
		return nil, violation("%s is detached from %s, where it is mounted", r.VolumeId, r.NodeId)
	}
	return &csi.ControllerUnpublishVolumeResponse{}, os.RemoveAll(at("attached", r.VolumeId, r.NodeId))
}
