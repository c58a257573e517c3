package releases

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// release is a row of mesh.releases.
type release struct {
	api.Release
	progress
	locks    []string
	versions versionChange
	planned  bool     // the versions are final, and have been stored
	parts    partList // the column parts
	inline   bool     // it is stored in the form of release 0.6; see inline.go
}

// progress is the state that only an unfinished release needs.
type progress struct {
	Retry     bool     `json:"retry,omitempty"`
	Only      []string `json:"only,omitempty"`      // see [api.ReleaseIn.Nodes]
	Batch     string   `json:"batch,omitempty"`     // see [api.ReleaseIn.Batch]
	Build     string   `json:"build,omitempty"`     // see [api.ReleaseIn.Manifest]
	KeepBuild bool     `json:"keepBuild,omitempty"` // see [api.ReleaseIn.KeepBuild]
	// StopsOrStarts is set if the request stopped or started the module.
	StopsOrStarts bool           `json:"stopsOrStarts,omitempty"`
	WithData      bool           `json:"withData,omitempty"` // see [api.ReleaseWorkflow.WithData]
	Restored      parts.Versions `json:"restored,omitempty"` // see [Restore.Versions]
	// KeepsProtection is set for a deploy whose plan nobody reviews, which must not loosen its routes; see package protection.
	KeepsProtection bool `json:"keepsProtection,omitempty"`
	// carriesChange is set for a draft that includes a change of its operation, such as a config variable.
	carriesChange bool
	// Settings names the settings that the request changed. A failure restores them.
	Settings []string `json:"settings,omitempty"`
	// Counts is set if the request changes numbers of copies.
	Counts *countsChange `json:"counts,omitempty"`
	// Rollback is set for a rollback.
	Rollback *rollbackRequest `json:"rollback,omitempty"`
	// ReplacedConfig is the revision of the config that was current before a rollback's request. A failure restores it.
	ReplacedConfig int `json:"replacedConfig,omitempty"`
	// Returned is set if the deploy has restored the config of a rolled-back build. A failure undoes that.
	Returned *ReturnedConfig `json:"returned,omitempty"`
	// Requested is the manifest that the request was for, if the release must be drafted again when its turn comes.
	Requested string `json:"requested,omitempty"`
	// Targets holds the affected nodes. It is nil until the release has been drafted.
	Targets map[string]plan.Target `json:"targets"`
	Plan    []step                 `json:"plan"`
	Failure string                 `json:"failure,omitempty"`
	Scans   scans                  `json:"scans,omitzero"`
	// RoutingSince is when the release began to wait for the ingresses; zero if it is not waiting.
	RoutingSince time.Time `json:"routingSince,omitzero"`

	NoBackup      bool   `json:"noBackup,omitempty"`      // see [api.ReleaseIn.NoBackup]
	BackupSeconds int    `json:"backupSeconds,omitempty"` // see [api.ReleaseIn.BackupSeconds]
	NoUndo        string `json:"noUndo,omitempty"`        // why it has no restore point, although it needs one
	// DataAccess is set if the release has a job or a new build, and its module may have data.
	DataAccess dataAccess `json:"dataAccess,omitempty"`
	// JobsSince is when a provider's release began to wait for its consumers' jobs.
	JobsSince time.Time `json:"jobsSince,omitzero"`

	SoakSeconds *int     `json:"soakSeconds,omitempty"` // see [api.ReleaseIn.SoakSeconds]
	Soak        soakRule `json:"soak,omitzero"`
	// JobStarted is when the first release job started.
	JobStarted time.Time `json:"jobStarted,omitzero"`
	// BothFail is the failure with which the release ends, although every replica gets and keeps the new version.
	BothFail string `json:"bothFail,omitempty"`
	// UnreadySince is when the release began to wait for a replica that it had sent earlier; zero if it is not waiting.
	UnreadySince time.Time `json:"unreadySince,omitzero"`
	// SentUnconfirmed is set if an earlier release has sent the version, and no node has confirmed it.
	SentUnconfirmed bool `json:"sentUnconfirmed,omitempty"`
	// Caveats holds, by node, why the release will not simply have succeeded.
	Caveats map[string]string `json:"caveats,omitempty"`
	// Inherited holds the steps that undo the releases which this one has overruled; see [runner.handOver].
	Inherited []step `json:"inherited,omitempty"`

	Part    plan.Part     `json:"part,omitzero"`
	Pushing *pushProgress `json:"pushing,omitempty"` // only for a push itself
}

// step is a planned change and its progress.
type step struct {
	plan.Step
	// Before holds the module and grants that the step replaced.
	Before parts.Set `json:"before,omitzero"`
	// Undoes is set for an inherited step; see [release.contentToUndo].
	Undoes string `json:"undoes,omitempty"`
	// Save is set if the step writes a restore point.
	Save *plannedPoint `json:"save,omitempty"`
	// Unconfirmed is set if the step undoes a change that the node never confirmed. Such a node may be stuck, so the
	// other replicas wait for it only briefly.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Blind is set for the one replica that is sent although all nodes are unreachable.
	Blind bool `json:"blind,omitempty"`
	// Confirmed is set once a replica has passed its health check. Restarts is how often its processes had restarted by then.
	Confirmed bool         `json:"confirmed,omitempty"`
	Restarts  int          `json:"restarts,omitempty"`
	Soak      *reportTimer `json:"soak,omitempty"`
	// JobStarted is set if a job was running when its node became unreachable.
	JobStarted       bool      `json:"jobStarted,omitempty"`
	Deadline         time.Time `json:"deadline,omitzero"`
	UnreachableSince time.Time `json:"unreachableSince,omitzero"`

	// These last for one pass.
	arrived  bool // the joint step waits only for its partners
	justSent bool
	refused  string // why it could not be sent or checked
}

func (s *step) start() {
	s.State = api.StepRunning
	s.Message = ""
}

// unsent reports whether the step has started, and waits for its declaration; see [sendQueue].
func (s step) unsent() bool {
	return s.State == api.StepRunning && s.Kind != api.StepJob && s.Kind != api.StepSave && s.Generation == 0 && s.refused == ""
}

func newStep(kind, node, module string) step { return step{Step: plan.NewStep(kind, node, module)} }

func newRelease(in api.ReleaseIn, by string) *release {
	r := &release{
		Release:  api.Release{Module: in.Module, Kind: cmp.Or(in.Kind, api.ReleaseDeploy), By: by, Reason: in.Reason, State: api.ReleaseQueued},
		progress: progress{Retry: in.Retry, Only: in.Nodes, Batch: in.Batch, Build: in.Manifest, KeepBuild: in.KeepBuild, StopsOrStarts: in.Stopped != nil},
		locks:    []string{in.Module},
	}
	r.NoBackup, r.BackupSeconds = in.NoBackup, in.BackupSeconds
	r.SoakSeconds = in.SoakSeconds
	if len(in.Counts) > 0 {
		r.Counts = &countsChange{Copies: in.Counts, ShareVolumes: in.ShareVolumes}
	}
	if in.Place != nil {
		r.Settings = append(sortedKeys(in.Place.Settings), in.Place.Unset...)
	}
	return r
}

func (r *release) key() string { return strconv.FormatInt(r.ID, 10) }

// status returns the release as the API shows it.
func (r *release) status() api.Release {
	status := r.Release
	status.Parts = slices.Clone(r.Parts)
	status.ConfigChanged = r.versions.changesConfig()
	if status.State != api.ReleaseQueued {
		status.Position = 0
	}
	status.Steps = make([]api.ReleaseStep, len(r.Plan))
	for i, s := range r.Plan {
		status.Steps[i] = s.ReleaseStep
	}
	return status
}

// currentSteps returns the next steps that run together. The slice aliases the plan.
func (r *release) currentSteps() []step {
	first := slices.IndexFunc(r.Plan, step.Open)
	if first < 0 {
		return nil
	}
	end := first + 1
	for end < len(r.Plan) && r.Plan[first].RunsWith(r.Plan[end].Step) {
		end++
	}
	return r.Plan[first:end]
}

// apply returns a node's parts after a step.
func (r *release) apply(s step, sent parts.Set) parts.Set {
	if s.Kind != api.StepRestore {
		return s.Apply(sent, r.Targets[s.Node], r.Module)
	}
	if s.Install && sent.Content(s.Module) == r.contentToUndo(s) { // otherwise the node was rolled back meanwhile
		sent = sent.WithModule(s.Before, s.Module)
	}
	return sent.WithGrants(s.Before, s.Grants)
}

// request returns the release as the planner takes it.
func (r *release) request() *plan.Request {
	return &plan.Request{
		Module: r.Module, Kind: r.Kind, Batch: r.Batch, Retry: r.Retry,
		StopsOrStarts: r.StopsOrStarts, ChangesCounts: r.Counts != nil, WithData: r.WithData,
		InPush: r.isPart(), Previewed: r.Push == previewedPush, Part: r.Part,
		Targets: r.Targets, Before: r.versions.Before, After: r.versions.After, Previous: r.Previous, Manifest: r.Manifest,
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func blockedError(blocked []api.Blocked) error {
	if len(blocked) == 0 {
		return nil
	}
	return &api.Error{Code: api.CodeBlocked, Message: blocked[0].Module + " is held back: " + api.Messages(blocked), Remedy: blocked[0].Remedy}
}

func distinct[T comparable](all []T) []T {
	var out []T
	seen := make(map[T]bool, len(all))
	for _, item := range all {
		if !seen[item] {
			seen[item] = true
			out = append(out, item)
		}
	}
	return out
}
