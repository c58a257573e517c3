package extension

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// KindStep is the kind of [Part] that runs during the installation of a bare-metal machine.
const KindStep = "step"

// Values of [StepCall.Phase].
const (
	BeforeErase = "before-erase" // the image is ready, and the machine has been neither restarted nor written to
	AfterJoin   = "after-join"   // the machine is a node, and its cloud-init has succeeded
)

// StepCall is the input of a [StepFunc].
type StepCall struct {
	Phase   string            // [BeforeErase] or [AfterJoin]
	Machine api.BareMachine   // with its hardware, and the installation as its operation
	Labels  map[string]string // from the profile
}

// StepFunc is called in both phases of each installation whose profile lists it. It returns [Done], or [SyncAgain] to be
// called again in a second. An [api.Error] fails the installation. Any other error is shown as its progress, and retried.
//
// A call runs outside any transaction and may be repeated, so it must be idempotent. Its context ends after a minute, and
// the step has 30 minutes in each phase.
type StepFunc func(ctx context.Context, call StepCall) (outcome string, err error)

// Step wraps run as a [Part], which a profile lists by its id.
func Step(id, version string, run StepFunc) Part {
	if run == nil {
		return Part{KindStep, id, version, nil} // refused at registration
	}
	return Part{KindStep, id, version, run}
}

// StepOf returns the step with the given id. If there are several versions, the last one registered wins.
func StepOf(from Registry, id string) (StepFunc, bool) {
	for _, part := range slices.Backward(from.Parts(KindStep)) {
		if run, ok := part.value.(StepFunc); ok && part.ID == id {
			return run, true
		}
	}
	return nil, false
}
