package engine

import (
	"context"

	"github.com/moby/moby/client"
)

// LabelRun is the label that holds the ID of a job's run.
const LabelRun = "mesh.run"

// RunName returns the name of the container for one run of a job.
func RunName(node, resource, run string) string { return Name(node, resource) + ".run-" + run }

// IsJob reports whether the container is a run of a job.
func (c Container) IsJob() bool {
	return c.Name == RunName(c.Labels[LabelNode], c.Resource(), c.Labels[LabelRun])
}

// Wait blocks until a container is not running.
func (e *Engine) Wait(ctx context.Context, id string) error {
	waiting := e.cli.ContainerWait(ctx, id, client.ContainerWaitOptions{})
	select {
	case <-waiting.Result:
		return nil
	case err := <-waiting.Error:
		return wrapEngineError("wait for container", id, err)
	}
}
