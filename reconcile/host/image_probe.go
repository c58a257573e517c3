package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// These runs make a probe look like a job's container, which updates ignore. A handover uses both at once.
const (
	oldImageRun = "old-image"
	newImageRun = "new-image"
)

// probeDefinition describes a container that never starts, through which an image's files can be read. It has the name and labels
// of the resource's next container, or of a run, so it is cleaned up like that one if the host is killed.
func (e *environment) probeDefinition(image, resource, run string) engine.Definition {
	d := engine.Definition{
		Name: engine.NextName(e.cfg.Node, resource), Image: image, Labels: e.ownerLabels(),
		Resource: schema.Resource{Entrypoint: []string{"/none"}, Restart: "no", Networks: []string{"none"}}, Networks: map[string]string{"none": "none"},
	}
	d.Labels[engine.LabelModule], d.Labels[engine.LabelID], _ = strings.Cut(resource, "/")
	if run != "" {
		d.Name = engine.RunName(e.cfg.Node, resource, run)
		d.Labels[engine.LabelRun] = run
	}
	return d
}

// openImage reads an image through a probe, which it creates on first use. The caller holds the module's lock, and must call done.
func (e *environment) openImage(ctx context.Context, image, resource, run string) (open layer.Opener, done func()) {
	definition := e.probeDefinition(image, resource, run)
	var id string
	open = func(name string) (_ io.ReadCloser, err error) {
		if id == "" {
			if err := e.engine.RemoveWithVolumes(ctx, definition.Name); err != nil { // a killed host may have left one
				return nil, err
			}
			if id, err = e.engine.Create(ctx, definition); err != nil {
				return nil, err
			}
		}
		content, err := e.engine.OpenPath(ctx, id, name)
		if errors.Is(err, engine.ErrNotFound) { // a pruned probe must not look like an image without the path
			if _, err := e.engine.Inspect(ctx, id); err != nil {
				return nil, fmt.Errorf("read %s in the image: container %s has disappeared", name, definition.Name)
			}
		}
		return content, err
	}
	return open, func() {
		if id == "" {
			return
		}
		if err := e.engine.RemoveWithVolumes(context.WithoutCancel(ctx), id); err != nil {
			e.log.Warn("failed to remove the container that read an image", "resource", resource, "error", err)
		}
	}
}
