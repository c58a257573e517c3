package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// clockTolerance is how long a timer waits for a host whose clock has been set back.
const clockTolerance = time.Minute

// soakRule specifies how a release watches its replicas.
type soakRule struct {
	// Duration is how long the first replica must stay ready.
	Duration     time.Duration `json:"duration,omitzero"`
	JudgesErrors bool          `json:"judgesErrors,omitempty"`
	// AsksOnly is set if the module runs no code of its own, so that nothing can fail once its pages have been compared.
	AsksOnly bool `json:"asksOnly,omitempty"`
}

// chooseSoak returns the rule for a planned release.
func (r *runner) chooseSoak(ctx context.Context, q extension.Queryer) (soakRule, error) {
	first := r.findStep(api.StepReplica, api.StepPending)
	if !r.provesVersion() || first == nil {
		return soakRule{}, nil
	}
	state := r.Targets[first.Node].State
	manifests, err := inventory.Documents(ctx, q, []string{state.Manifest(r.Module)})
	if err != nil {
		return soakRule{}, err
	}
	manifest := manifests[state.Manifest(r.Module)]
	duration := r.defaultSoak
	if seconds := cmp.Or(r.SoakSeconds, manifest.Soak); seconds != nil {
		duration = time.Duration(*seconds) * time.Second
	}
	rule := soakRule{JudgesErrors: duration > 0}
	mayFailLater := func(resource schema.Resource) bool { return isProcess(resource) && !isStaticSite(resource, manifest) }
	rule.AsksOnly = !slices.ContainsFunc(state.ResourcesOf(r.Module), mayFailLater)
	if !rule.AsksOnly && !r.Part.Soaked {
		rule.Duration = duration
	}
	return rule, nil
}

// isStaticSite reports whether a container runs Mesh's own web server.
func isStaticSite(r schema.Resource, manifest schema.Manifest) bool {
	_, image, _ := strings.Cut(r.Image, "@")
	for _, artifact := range manifest.Artifacts {
		if artifact.Server != "" && artifact.Image == image {
			return true
		}
	}
	return false
}

func validateSoak(seconds *int) error {
	if seconds != nil && (*seconds < 0 || *seconds > int(api.MaxSoak.Seconds())) {
		return &api.Error{Code: api.CodeInvalidInput, Message: `"soakSeconds" must be between 0 and a day`}
	}
	return nil
}

// reportTimer waits for a report that a host has written at least some time after another. It compares only the host's own clock, because
// a report can wait in the broker while the controller is down.
type reportTimer struct {
	Started     time.Time `json:"started"`
	HostStarted time.Time `json:"hostStarted"`
	Requested   bool      `json:"requested,omitempty"`
}

// awaitReport reports whether a node's last report is from after the timer's end. At that end, it asks the nodes for new ones.
func (r *runner) awaitReport(ctx context.Context, t *reportTimer, duration time.Duration, report schema.Report, nodes ...string) (ended bool, _ error) {
	elapsed := r.now.Sub(t.Started)
	switch {
	case elapsed < duration:
		return false, nil
	case report.Agent.Clock.Sub(t.HostStarted) >= duration:
		return true, nil
	case t.Requested:
		return r.now.Sub(t.Started) > duration+clockTolerance && !slices.Contains(r.unreachable, report.Node), nil
	}
	t.Requested = true
	return false, delivery.RequestReports(ctx, r.ext, r.tx, nodes)
}

// confirmReplica ends the step of a replica that has applied the version, or starts its soak.
func (r *runner) confirmReplica(ctx context.Context, s *step, last parts.Node) error {
	if err := r.cache.loadTrouble(ctx, r.tx, []string{s.Node}); err != nil {
		return err
	}
	s.Confirmed = true
	s.Optional = false
	s.Blind = false
	s.Restarts = countRestarts(r.changedProcesses(*s, r.cache.trouble[s.Node]))
	if s.SoakSeconds == 0 && !trialStatus(*s, last).Soaking {
		s.State = api.StepDone
		r.noteVerdict(s, last)
		return nil
	}
	s.Soak = &reportTimer{Started: r.now, HostStarted: last.Report.Agent.Clock}
	return r.advanceSoak(ctx, s, last)
}

// advanceSoak watches a replica, and ends its step once it has stayed ready for long enough and its host has judged its requests.
func (r *runner) advanceSoak(ctx context.Context, s *step, last parts.Node) error {
	if err := r.cache.loadTrouble(ctx, r.tx, []string{s.Node}); err != nil {
		return err
	}
	length := time.Duration(s.SoakSeconds * float64(time.Second))
	ended, err := r.awaitReport(ctx, s.Soak, length, last.Report, s.Node)
	if err != nil {
		return err
	}
	trial := trialStatus(*s, last)
	if !trial.Soaking {
		r.noteVerdict(s, last)
	}
	ready := s.State != api.StepFailed && r.judgeReplica(s)
	switch {
	case s.State == api.StepFailed:
	case ended && ready && !trial.Soaking:
		s.State = api.StepDone
	case ended && r.now.After(s.Soak.Started.Add(length+stepTimeout)):
		s.failUnready()
	case ended && trial.Soaking:
		s.Message = "it serves; waiting for the host to judge its requests"
	case s.Soak.Requested:
		s.Message = "waiting for the node's report at the end of the soak"
	case trial.Generation > 0:
		s.Message = fmt.Sprintf("it serves; watching for crashes and failed requests for %s", length)
		return r.noteEarlyURLs(ctx)
	default:
		s.Message = fmt.Sprintf("it runs; watching for crashes for %s", length)
		return r.noteEarlyURLs(ctx)
	}
	return nil
}

// noteEarlyURLs shows where the version serves, before the release has ended.
func (r *runner) noteEarlyURLs(ctx context.Context) error {
	if len(r.URLs) > 0 {
		return nil
	}
	readiness, err := r.routes.Progress(ctx, r.tx, r.Module)
	if err != nil {
		return err
	}
	if readiness.Waiting != "" {
		return nil
	}
	return r.noteURLs(ctx, readiness.URLs)
}

// isSoaking reports whether the release only waits for the end of its last replica's soak.
func (r *release) isSoaking() bool {
	s := r.findStep(api.StepReplica, api.StepRunning)
	return s != nil && s.Confirmed && r.Failure == "" && r.findStep(api.StepReplica, api.StepPending) == nil
}

// addCaveat records why a release has not simply succeeded on a node.
func (r *release) addCaveat(node, text string) {
	if r.Caveats == nil {
		r.Caveats = map[string]string{}
	}
	r.Caveats[node] = text
}

// describeSuccess returns the message of a release that has succeeded.
func (r *release) describeSuccess() string {
	var notes []string
	if requests := r.countRequests(); requests != nil && (requests.Total > 0 || len(r.Caveats) == 0) {
		notes = append(notes, requests.String())
	}
	for _, node := range sortedKeys(r.Caveats) {
		notes = append(notes, r.Caveats[node])
	}
	return shortlist.Join(notes, "; ", namedInProgress)
}
