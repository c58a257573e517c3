package engine

import (
	"context"
	"time"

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

// waitRecheckInterval is how often Wait also inspects the container. Podman's wait call can miss an exit that happens
// just as it begins, and then never returns.
const waitRecheckInterval = 2 * time.Second

// Wait blocks until a container is not running.
func (e *Engine) Wait(ctx context.Context, id string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() { // ContainerWait itself blocks until the engine sends headers
		waiting := e.cli.ContainerWait(ctx, id, client.ContainerWaitOptions{})
		select {
		case <-waiting.Result:
			ended <- nil
		case err := <-waiting.Error:
			ended <- wrapEngineError("wait for container", id, err)
		}
	}()
	for {
		select {
		case err := <-ended:
			return err
		case <-time.After(waitRecheckInterval):
			if c, err := e.Inspect(ctx, id); err != nil || c.Status == "exited" || c.Status == "dead" {
				return err
			}
		}
	}
}
