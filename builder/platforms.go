package builder

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/schema"
)

// nativePlatform is the platform that this builder runs on.
const nativePlatform = "linux/" + runtime.GOARCH

// crossCompiles reports whether every builder can build an artifact for every platform, with the same result.
func crossCompiles(s plan.Step) bool {
	return s.IsSite() || (s.Language == compile.Go && !s.Artifact.CGO)
}

// toolchainPlatform returns the platform that a bundle's compile steps run on.
func (r *buildRun) toolchainPlatform(s plan.Step) string {
	if crossCompiles(s) {
		return nativePlatform
	}
	return r.platform
}

// moduleCrossCompiles reports whether the module can be built for any platform without running code for it.
func (r *buildRun) moduleCrossCompiles() bool {
	for _, a := range r.module.Artifacts {
		if a.Kind == schema.KindImage || a.CGO {
			return false
		}
	}
	onlyGo := len(r.versions) > 0
	for key, version := range r.versions {
		onlyGo = onlyGo && key == recipe.ToolchainKey(compile.Go, version)
	}
	return onlyGo || r.onlyBuildsSites()
}

func (r *buildRun) onlyBuildsSites() bool {
	return r.servesStaticSite() && !slices.ContainsFunc(slices.Collect(maps.Values(r.module.Artifacts)), func(a schema.Artifact) bool {
		return a.Kind == schema.KindBundle && a.Language != compile.Static
	})
}

// selectPlatforms returns the platforms to build a bundle or image for. They depend only on the job and the
// module, and so are the same on every builder. A node runs a module only if all its artifacts have the node's
// platform, so platforms that another artifact rules out are omitted.
func (r *buildRun) selectPlatforms(s plan.Step) (required, optional []string, _ error) {
	targets := r.job.Targets
	if targets == nil {
		return []string{nativePlatform}, nil, nil
	}
	var problems []string
	for _, platform := range slices.Compact(slices.Sorted(slices.Values(targets.Required))) {
		if problem := r.whyRuledOut(platform); problem != "" {
			r.logf(s.Name, "warning: %s", problem)
			problems = append(problems, problem)
		} else {
			required = append(required, platform)
		}
	}
	possible := slices.DeleteFunc(slices.Clone(targets.Optional), func(p string) bool { return r.whyRuledOut(p) != "" })
	switch {
	case len(required) == 0 && len(possible) == 0:
		return nil, nil, fault.Failed(ReasonUpstream, `use an image that has the platform, or change "platforms"`, "%s", strings.Join(problems, "; "))
	case len(required) == 0: // the module can still be assigned to other nodes
		required, possible = possible[:1], possible[1:]
	}
	if r.moduleCrossCompiles() {
		optional = possible
	}
	return required, optional, nil
}

// whyRuledOut names an artifact that cannot have the platform, or returns "". Upstream images are staged before
// any other artifact is built.
func (r *buildRun) whyRuledOut(platform string) string {
	for _, s := range r.plan {
		fixed := schema.Built{Platforms: s.Artifact.Platforms}
		if s.Artifact.Kind == schema.KindUpstream {
			fixed = r.staged[s.Name].built
		}
		if !fixed.RunsOn(platform) {
			return fmt.Sprintf("not built for %s, because artifact %s has only %s", platform, s.Name, strings.Join(fixed.Platforms, ", "))
		}
	}
	return ""
}

// platformsMissingFrom returns the platforms that a new build could add to the module's current manifest.
func (r *buildRun) platformsMissingFrom(current *schema.Manifest) []string {
	if r.job.Targets == nil {
		return nil
	}
	wanted := slices.Clone(r.job.Targets.Required)
	if r.moduleCrossCompiles() {
		wanted = append(wanted, r.job.Targets.Optional...)
	}
	return slices.DeleteFunc(wanted, func(platform string) bool {
		for name, built := range current.Artifacts {
			// The controller sends no current manifest if another copy of an upstream image could have more platforms.
			if fixed := built.Upstream != nil || len(r.module.Artifacts[name].Platforms) > 0; fixed && !built.RunsOn(platform) {
				return true
			}
		}
		return schema.ArtifactsRunOn(current.Artifacts, platform)
	})
}

func hasForeignPlatform(platforms []string) bool {
	return slices.ContainsFunc(platforms, func(p string) bool { return !strings.HasPrefix(p+"/", nativePlatform+"/") })
}

// checkShouldEmulate leaves a BuildKit build to a builder that can run it natively, which is many times faster.
func (r *buildRun) checkShouldEmulate(platforms []string) error {
	if t := r.job.Targets; t != nil && t.Native && slices.Equal(platforms, t.Required) && hasForeignPlatform(platforms) {
		return r.declineJob("a builder of that platform is connected")
	}
	return nil
}

// lacksEmulator reports whether a BuildKit step failed because the kernel cannot run another platform's
// programs. This is not checked in advance, because a Dockerfile that cross-compiles needs no emulator.
func (r *buildRun) lacksEmulator(platforms []string, err error) bool {
	var step *buildkit.StepError
	return r.job.Targets != nil && hasForeignPlatform(platforms) && errors.As(err, &step) && strings.Contains(step.Output, syscall.ENOEXEC.Error())
}

// declineJob returns the error that makes the controller offer the job to the other builders.
func (r *buildRun) declineJob(cause string) error {
	platforms := r.job.Targets.Required
	remedy := "install qemu-user-static on node " + r.builder.Name
	if len(platforms) == 1 {
		remedy += ", or add a builder on a " + platforms[0] + " node"
	}
	return fault.Refused(ReasonPlatform, remedy+"; then build again",
		"builder %s (%s) does not run build steps for %s: %s", r.builder.Name, nativePlatform, strings.Join(platforms, " and "), cause)
}

// declineAgain returns the result for a job that this builder has declined before. It reports no progress,
// so the build still counts as queued.
func (b *Builder) declineAgain(job schema.Job) schema.Result {
	now := time.Now().UTC()
	result := schema.Result{
		Schema: schema.Version, ID: job.ID, Repository: giturl.Redact(job.Repository), Path: job.Path, Ref: job.Ref,
		Module: job.Module, Builder: b.Name, Started: now, Ended: now,
	}
	result.Outcome, result.Error = toBuildError((&buildRun{builder: b, job: job}).declineJob("it has already declined this build"))
	return result
}
