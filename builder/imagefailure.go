package builder

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/schema"
)

// classifyImageError adds a reason code and a remedy to an error from BuildKit. It uses defaultReason if no
// more specific code applies.
func (r *buildRun) classifyImageError(s plan.Step, defaultReason string, err error) error {
	var known *fault.Error
	var refused *archive.Refused
	var step *buildkit.StepError
	switch {
	case errors.As(err, &known), errors.As(err, &refused):
		return classifyPackError(err)
	case errors.Is(err, buildkit.ErrUnavailable):
		return fault.Failed(ReasonBuildKit, "build again; if it keeps failing, check the builder's buildkit service on node "+r.builder.Name, "%w", err)
	case errors.Is(err, buildkit.ErrTooLarge):
		return fault.Failed(ReasonTooLarge, "make the image smaller", "%w", err)
	case errors.Is(err, buildkit.ErrNoSecret):
		return fault.Failed(ReasonSecretMissing, plan.RemedyListSecret, "%w", err)
	case errors.Is(err, buildkit.ErrNoNetwork):
		return fault.Failed(ReasonNetworkOff, r.networkAccessHint(s), "%w", err)
	case errors.Is(err, syscall.ENOSPC):
		return fault.Failed(ReasonDiskShort, remedyDiskShort, "%w", err)
	case errors.As(err, &step):
		return r.stepErrorToBuildFailure(s, defaultReason, step)
	}
	return fault.Failed(defaultReason, "", "%w", err)
}

func (r *buildRun) stepErrorToBuildFailure(s plan.Step, reason string, step *buildkit.StepError) error {
	remedy, enableNetwork := "see the step's output in the build log", r.networkAccessHint(s)
	isBundle := s.Artifact.Kind == schema.KindBundle
	if isBundle { // its user never sees the generated Dockerfile
		step.Line = 0
	}
	switch limit := r.memory; {
	case step.DiskFull():
		return fault.Failed(ReasonDiskShort, remedyDiskShort, "BuildKit's disk is full: %w", step)
	case step.Killed() && limit > 0:
		return fault.Failed(ReasonOutOfMemory, "raise the limit: "+r.cliCommandToChangeSetting("memory=BYTES"),
			"a step was killed, most likely for exceeding the memory limit of %d MiB: %w", limit>>20, step)
	case enableNetwork == "" && step.ConnectionReset():
		remedy = `a connection was reset; if "mesh logs builder/buildkit" shows that Mesh refused it, add the address to the builder's "network-allow" setting`
	case step.ExitCode == 0 && !isBundle:
		remedy = "correct the Dockerfile; mesh module check finds most errors before a commit"
	case strings.Contains(step.Output, syscall.ENOEXEC.Error()):
		remedy = "to run steps for another architecture, install qemu-user-static on node " + r.builder.Name
	case enableNetwork != "" && step.NeedsNetwork():
		return fault.Failed(ReasonNetworkOff, enableNetwork, "network access is off for this build: %w", step)
	case enableNetwork != "":
		remedy += "; the step had no network, so if it needs one, " + enableNetwork
	}
	return fault.Failed(reason, remedy, "%w", step)
}

// networkAccessHint tells the user how to enable network access for an artifact's build. It returns "" if
// access is already enabled.
func (r *buildRun) networkAccessHint(s plan.Step) string {
	switch {
	case s.Artifact.Network == schema.NetworkNone:
		return plan.RemedyNetworkNone
	case r.builder.Network.Enabled:
		return ""
	}
	return "turn on network access for builds: " + r.cliCommandToChangeSetting("network=on")
}

// cliCommandToChangeSetting returns the command that changes one of this builder's settings.
func (r *buildRun) cliCommandToChangeSetting(setting string) string {
	if r.builder.AllowLocal {
		return "mesh-builder build --" + setting
	}
	return fmt.Sprintf("mesh assign builder --node %s --set %s && %s", r.builder.Name, setting, hint.Apply("builder"))
}
