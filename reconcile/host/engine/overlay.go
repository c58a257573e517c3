package engine

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/containerd/api/services/snapshots/v1"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// overlaySnapshotter is the storage driver of a container in Docker's containerd image store.
const overlaySnapshotter = "overlayfs"

// overlay has the directories on the node that make up a container's root file system.
type overlay struct {
	upper string
	lower []string
}

func (o overlay) isReadable() bool {
	for _, dir := range append([]string{o.upper}, o.lower...) {
		if _, err := os.Stat(dir); err != nil || !filepath.IsAbs(dir) {
			return false
		}
	}
	return true
}

// findOverlay works whether or not the container runs. It returns the zero value unless this process can read all layers.
func (e *Engine) findOverlay(ctx context.Context, c container.InspectResponse) overlay {
	var found overlay
	switch {
	case c.Driver == overlaySnapshotter: // Docker does not report the directories
		found, _ = e.findSnapshot(ctx, c.ID) // the engine's API has the same facts, and is only slower
	case c.GraphDriver != nil:
		found.upper = c.GraphDriver.Data["UpperDir"]
		found.lower = strings.Split(c.GraphDriver.Data["LowerDir"], ":")
	}
	if !found.isReadable() {
		return overlay{}
	}
	return found
}

// findSnapshot asks containerd how it would mount a container's snapshot. That changes nothing.
func (e *Engine) findSnapshot(ctx context.Context, id string) (overlay, error) {
	endpoint, err := e.locateContainerd(ctx)
	if err != nil {
		return overlay{}, err
	}
	conn, err := grpc.NewClient("unix://"+endpoint.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return overlay{}, err
	}
	defer conn.Close()
	ctx = metadata.AppendToOutgoingContext(ctx, "containerd-namespace", endpoint.namespace)
	response, err := snapshots.NewSnapshotsClient(conn).Mounts(ctx, &snapshots.MountsRequest{Snapshotter: overlaySnapshotter, Key: id})
	if err != nil {
		e.containerd.Store(nil) // the engine may have restarted with another one
		return overlay{}, err
	}
	if len(response.Mounts) != 1 {
		return overlay{}, nil
	}
	return parseOverlayOptions(response.Mounts[0].Options), nil
}

func parseOverlayOptions(options []string) (o overlay) {
	for _, option := range options {
		switch name, value, _ := strings.Cut(option, "="); name {
		case "upperdir":
			o.upper = value
		case "lowerdir":
			o.lower = strings.Split(value, ":")
		}
	}
	return o
}

// containerdEndpoint is where Docker stores its containers' snapshots.
type containerdEndpoint struct{ socket, namespace string }

// locateContainerd caches its result, because Docker runs several programs to describe itself.
func (e *Engine) locateContainerd(ctx context.Context) (containerdEndpoint, error) {
	if cached := e.containerd.Load(); cached != nil {
		return *cached, nil
	}
	found, err := e.cli.Info(ctx, client.InfoOptions{})
	if err != nil {
		return containerdEndpoint{}, err
	}
	// Docker reports these since version 27. The defaults are those of Debian's and Docker's packages.
	endpoint := containerdEndpoint{socket: "/run/containerd/containerd.sock", namespace: "moby"}
	if reported := found.Info.Containerd; reported != nil {
		endpoint = containerdEndpoint{socket: reported.Address, namespace: reported.Namespaces.Containers}
	}
	e.containerd.Store(&endpoint)
	return endpoint, nil
}
