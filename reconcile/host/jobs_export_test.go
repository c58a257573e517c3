package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
)

// DeliverJob resumes the recorded runs, handles a start or stop command and waits until no run is left.
func (h *Host) DeliverJob(ctx context.Context, order command.Order, publish func(context.Context, command.JobStatus) error) error {
	runner := h.jobService.startJobRunner(ctx, publish)
	defer runner.running.Wait()
	handle := runner.handleStart
	if order.Kind == command.StopJob.Name {
		handle = runner.handleStop
	}
	_, err := handle(ctx, order)
	return err
}
