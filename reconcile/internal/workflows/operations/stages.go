package operations

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// stage is a step and the function that runs it.
type stage struct {
	step api.OperationStep
	run  func(context.Context, *runner) error
}

// resume runs the stages from the operation's current step. The changes of beforeNext are stored with each later step.
func (r *runner) resume(ctx context.Context, stages []stage, beforeNext func()) error {
	current := slices.IndexFunc(stages, func(s stage) bool { return s.step == r.Step })
	if current < 0 {
		return r.unknownFormError()
	}
	for i, s := range stages[current:] {
		if i > 0 {
			beforeNext()
			if err := r.enter(ctx, s.step); err != nil {
				return err
			}
		}
		if err := s.run(ctx, r); err != nil {
			return err
		}
	}
	return nil
}
