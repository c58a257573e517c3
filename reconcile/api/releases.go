package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// The methods that release one module at a time.
var (
	// ReleasePreview returns the steps that a release would take, without changing anything.
	ReleasePreview = Call[ReleaseIn, ReleasePlan]{"releases", "plan", "mesh:delivery:read", Query}
	// ReleaseStart starts or queues a release of one module.
	ReleaseStart = Call[ReleaseIn, Release]{"releases", "start", "mesh:delivery:push", Mutation}
	// ReleaseWatch waits for progress of a release.
	ReleaseWatch = Call[ReleaseWatchIn, Release]{"releases", "watch", "mesh:delivery:read", Query}
	// ReleaseList lists releases, newest first. A restore, import, move or deletion of data has one entry: its last release, with
	// the run's kind and state. A list of only the unfinished releases shows them unchanged.
	ReleaseList = Call[ReleaseListIn, ReleaseListOut]{"releases", "list", "mesh:delivery:read", Query}
	// ReleaseCancel cancels an unfinished release.
	ReleaseCancel = Call[ReleaseRef, Release]{"releases", "cancel", "mesh:delivery:push", Mutation}
)

// WorkflowRelease is the kind of workflow that releases a module. Its input is a [ReleaseWorkflow], and its ID
// is the release's ID in decimal.
const WorkflowRelease = "release"

// MaxSoak limits [ReleaseIn.SoakSeconds].
const MaxSoak = 24 * time.Hour

// The kinds of release. Each except ReleasePush also removes the module from nodes that it is no longer
// assigned to.
const (
	ReleaseDeploy   = "deploy"   // the module's desired manifest, settings and secrets, after its release jobs
	ReleaseScale    = "scale"    // the version already deployed, on the nodes assigned now; also stops and starts
	ReleaseRollback = "rollback" // an earlier manifest and settings, without release jobs
	ReleasePush     = "push"     // created by a push; cannot be requested
)

// ReleaseIn is a request to plan or start a release. Planning changes nothing, nor does a refused start.
type ReleaseIn struct {
	Module string `json:"module"`
	Kind   string `json:"kind,omitempty"` // the default is [ReleaseDeploy]
	// Place, if set, changes the module's placement in the same transaction.
	Place *PlaceIn `json:"place,omitempty"`
	// Stopped, if set, stops or starts the module in the same transaction.
	Stopped *bool `json:"stopped,omitempty"`
	// Counts makes a [ReleaseScale] set how many copies of these containers run on each of the module's nodes.
	Counts map[string]int `json:"counts,omitempty"`
	// ShareVolumes allows the copies of the containers in Counts to share writable volumes.
	ShareVolumes bool `json:"shareVolumes,omitempty"`
	// Manifest, if set, is the digest of the build that a [ReleaseDeploy] releases instead of the newest.
	Manifest string `json:"manifest,omitempty"`
	// KeepBuild makes a [ReleaseDeploy] keep the build that is deployed when its turn comes, if there is one.
	KeepBuild bool `json:"keepBuild,omitempty"`
	// Nodes limits a [ReleaseScale] to adding and removing replicas on these nodes.
	Nodes []string `json:"nodes,omitempty"`
	// To is the ID of the release that a rollback returns to. Zero selects the previous version.
	To int64 `json:"to,omitempty"`
	// ToVersion is like To, but selects the release by its [Release.Version].
	ToVersion int64 `json:"toVersion,omitempty"`
	// KeepConfig makes a rollback keep the deployed config. Its default target is then the previous build or settings.
	KeepConfig bool `json:"keepConfig,omitempty"`
	// Batch is how many replicas to replace at once after the first is healthy: a number, or a percentage such as "25%",
	// which is rounded up. The default is 1.
	Batch string `json:"batch,omitempty"`
	// Retry allows a release that failed before.
	Retry bool `json:"retry,omitempty"`
	// Hash is the hash of the reviewed plan. If it is set and outdated, the start fails with a conflict.
	Hash   string `json:"hash,omitempty"`
	Reason string `json:"reason,omitempty"` // shown in the history, such as "drain n2"; at most 500 bytes
	// NoBackup skips the restore point, so the release's changes to data cannot be undone.
	NoBackup bool `json:"noBackup,omitzero"`
	// BackupSeconds requires that restore point at any size, and limits its time. By default, the release waits for a point that its
	// plan lists, however long it takes.
	BackupSeconds int `json:"backupSeconds,omitzero"`
	// SoakSeconds is how long the first replica of a deploy must stay ready before the release continues. 0 also skips the
	// comparison with the old version. The default is "soak" in module.json, or else the controller's setting.
	SoakSeconds *int `json:"soakSeconds,omitempty"`
}

// BatchSize returns [ReleaseIn.Batch] as a number, for a module with the given number of replicas.
func (in ReleaseIn) BatchSize(replicas int) (int, error) {
	size, err := WaveSize(cmp.Or(in.Batch, "1"), replicas)
	if err != nil {
		return 0, fmt.Errorf("invalid batch size %s: expected a number of replicas, or a percentage from 1%% to 100%%", in.Batch)
	}
	return size, nil
}

// ReleaseWorkflow starts a release from inside the controller. The release is planned when its turn comes, so
// it includes the assignments changed by the starting transaction. If the plan is blocked, the release fails.
type ReleaseWorkflow struct {
	Module string
	Kind   string // [ReleaseDeploy], the default, or [ReleaseScale]
	By     string
	Reason string
	Nodes  []string // see [ReleaseIn.Nodes]
	// WithData is set if the caller copies the module's data. A [ReleaseScale] then also stops or starts the existing
	// replicas, switches their database without release jobs, and revokes their logins for the old one. It tries every
	// replica, defers the unreachable ones, and undoes nothing after a failure.
	WithData bool
}

// ReleasePlan lists the steps that a release would take. It has none if the module is up to date or blocked.
type ReleasePlan struct {
	Module   string        `json:"module"`
	Kind     string        `json:"kind"`
	Hash     string        `json:"hash"`               // pass it as [ReleaseIn.Hash] to start exactly this plan
	Manifest string        `json:"manifest,omitempty"` // digest of the manifest to release
	Previous string        `json:"previous,omitempty"` // digest of the manifest deployed now
	Nodes    []string      `json:"nodes"`              // the nodes that run the module afterwards
	Steps    []ReleaseStep `json:"steps"`
	Blocked  []Blocked     `json:"blocked,omitempty"` // reasons why the release cannot start
	Warnings []PlanWarning `json:"warnings,omitempty"`
	Placed   *PlaceOut     `json:"placed,omitempty"`  // the result of [ReleaseIn.Place]
	Inputs   []InputChange `json:"inputs,omitempty"`  // what changes, in the user's terms
	Source   Commit        `json:"source,omitzero"`   // the commit that Manifest was built from
	Stopped  bool          `json:"stopped,omitempty"` // the module is stopped afterwards
	// ChangedVariables lists the build variables that have other values in the config than in the build of a deploy.
	ChangedVariables []string `json:"changedVariables,omitempty"`
}

// The kinds of [ReleaseStep], in the order in which they run.
const (
	StepProvider = "provider" // start a dependency, or give a provider its new grants
	StepSave     = "save"     // write a restore point
	StepJob      = "job"      // run a release job
	StepReplica  = "replica"  // add or update a replica
	StepPush     = "push"     // push a whole node
	StepRemove   = "remove"   // remove a replica
	StepRevoke   = "revoke"   // remove grants that are no longer used
	StepRestore  = "restore"  // undo a step after a failure
)

// The states of a [ReleaseStep].
const (
	StepPending  = "pending"
	StepRunning  = "running"
	StepDone     = "done"
	StepFailed   = "failed"
	StepSkipped  = "skipped"  // an earlier step failed, or a restore point could not be written
	StepDeferred = "deferred" // the node is unreachable, and applies the step when it returns
)

// ReleaseStep is one change on one node. If the caller may not read its module, it has only Kind, Node and State.
type ReleaseStep struct {
	Kind       string   `json:"kind"`
	Node       string   `json:"node"`
	Module     string   `json:"module,omitempty"`  // the module that changes, which may be a provider
	Job        string   `json:"job,omitempty"`     // MODULE/JOB
	Changes    []Change `json:"changes,omitempty"` // only in plans
	State      string   `json:"state"`
	Message    string   `json:"message,omitempty"`
	Generation int64    `json:"generation,omitempty"`
	Run        string   `json:"run,omitempty"` // ID of the job's run, for [JobLog]
	// Fault is the cause behind Message, if the node reported that the step failed.
	Fault schema.Fault `json:"fault,omitzero"`
	// Batch is the same for the replicas that are replaced or restored together; see [ReleaseIn.Batch]. The first is 1.
	Batch int `json:"batch,omitempty"`
	// RestorePoint is the ID of the restore point that the step writes.
	RestorePoint string `json:"restorePoint,omitempty"`
	// Undo is the command that returns to that point.
	Undo string `json:"undo,omitempty"`
	// MaxFileBytes is set if that point has only the databases of each larger volume or directory.
	MaxFileBytes int64 `json:"maxFileBytes,omitzero"`
	// SoakSeconds is how long the release watches this replica once it serves.
	SoakSeconds float64 `json:"soakSeconds,omitzero"`
	// Requests counts those of the replica's soak, and those of the previous version since a release job started. It is set only if the
	// host has compared the two versions.
	Requests *RequestCounts `json:"requests,omitempty"`
	// Applied is when the nodes of this node's wave had all applied a push. Only the push of a rollout waits for that in its last wave.
	Applied time.Time `json:"applied,omitzero"`
}

// RequestCounts counts a replica's requests, and those that have failed.
type RequestCounts struct {
	Total  int64 `json:"total"`  // all requests, including the failed ones
	Errors int64 `json:"errors"` // the failed requests
}

// String describes the counts for display.
func (c RequestCounts) String() string {
	if c.Total == 0 {
		return "no request was seen"
	}
	return fmt.Sprintf("%d of %d requests failed", c.Errors, c.Total)
}

// String describes the step for display.
func (s ReleaseStep) String() string {
	s.Module, s.Job = cmp.Or(s.Module, "a dependency"), cmp.Or(s.Job, "a dependency's job")
	switch s.Kind {
	case StepProvider:
		return "prepare " + s.Module + " on " + s.Node
	case StepSave:
		if s.MaxFileBytes > 0 {
			return fmt.Sprintf("save the data of %s to a restore point; of any volume or directory over %dMB, only its databases", s.Module, s.MaxFileBytes/1e6)
		}
		return "save the data of " + s.Module + " to a restore point"
	case StepJob:
		return "run " + s.Job + " on " + s.Node
	case StepReplica:
		return "deploy " + s.Module + " on " + s.Node
	case StepPush:
		return "push " + s.Node
	case StepRemove:
		return "remove " + s.Module + " from " + s.Node
	case StepRevoke:
		return "revoke unused grants of " + s.Module + " on " + s.Node
	}
	return s.Kind + " " + s.Module + " on " + s.Node
}

// The states of a [Release].
const (
	ReleaseQueued      = "queued" // not started; releases of one module run one at a time
	ReleaseRunning     = "running"
	ReleaseRollingBack = "rolling-back"
	ReleaseSucceeded   = "succeeded"
	ReleaseRolledBack  = "rolled-back" // it failed or was cancelled, and the changed replicas were restored
	ReleaseFailed      = "failed"      // it failed or was cancelled, and no replica needed restoring or one could not be restored
	// ReleaseUnconfirmed means that a push has sent the version, but its nodes were unreachable or got another push before they reported.
	ReleaseUnconfirmed = "pushed"
)

// Release is the progress or result of a release.
type Release struct {
	ID       int64         `json:"id"` // zero for a change in a module's history that had no release
	Module   string        `json:"module,omitempty"`
	Kind     string        `json:"kind"`
	Manifest string        `json:"manifest,omitempty"`
	Previous string        `json:"previous,omitempty"` // digest of the manifest that was deployed before
	By       string        `json:"by"`
	Reason   string        `json:"reason,omitempty"` // see [ReleaseIn.Reason]
	State    string        `json:"state"`
	Message  string        `json:"message,omitempty"`
	Steps    []ReleaseStep `json:"steps"`          // empty while queued; a failure appends restore steps
	URLs     []string      `json:"urls,omitempty"` // where the module is served
	Warnings []string      `json:"warnings,omitempty"`
	Revision int64         `json:"revision"` // increases with every change
	Created  time.Time     `json:"created"`
	Finished time.Time     `json:"finished,omitzero"`
	// CancelledBy names the operator who cancelled the release. It is empty if nobody did.
	CancelledBy string `json:"cancelledBy,omitempty"`
	// OverruledBy names the operator whose later rollback or newer version stops the release, once its running job has ended.
	OverruledBy string `json:"overruledBy,omitempty"`
	// Successor is the ID of the newer version's release that has ended this one. State is then failed, although the version has not.
	Successor int64 `json:"successor,omitempty"`
	// Version counts the module's releases from 1, whereas ID counts those of the mesh. A push has none.
	Version int64 `json:"version,omitempty"`
	// Position is a queued release's place among those that wait for the same module. The first is 1.
	Position int `json:"position,omitempty"`
	// Written is the data outside volumes because of which a deploy has stopped before its first step.
	Written []WrittenPath `json:"written,omitempty"`
	// Push is the ID of the push that started this release of a module.
	Push int64 `json:"push,omitempty"`
	// Consumers lists the modules that still use the address which this release of their provider has changed.
	Consumers []string `json:"consumers,omitempty"`
	// Parts lists the releases that a push has started.
	Parts []PushPart `json:"parts,omitempty"`
	// ConfigChanged is set if the release gives a replica another config.
	ConfigChanged bool `json:"configChanged,omitempty"`
	// Run is set if the release is a step of a restore, import, move or deletion of data.
	Run ReleaseRun `json:"run,omitzero"`
}

// ReleaseRun describes the [BackupRun] for which a release stops or starts a module.
type ReleaseRun struct {
	ID      string `json:"id"`                // ID of the run
	Module  string `json:"module"`            // the module whose data changes, which may be another
	Kind    string `json:"kind"`              // restore, import, move or deletion
	Backup  string `json:"backup,omitempty"`  // ID of the backup or restore point that a restore reads
	State   string `json:"state"`             // running, succeeded or failed
	Message string `json:"message,omitempty"` // why it has failed; only in the releases of its own module
}

// PushPart summarises a release that a push has started.
type PushPart struct {
	ID      int64  `json:"id"` // ID of the release
	Module  string `json:"module"`
	Version int64  `json:"version"` // see [Release.Version]
	State   string `json:"state"`   // see [Release.State]
	Message string `json:"message,omitempty"`

	URL       string `json:"url,omitempty"`       // the first of [Release.URLs]
	Successor int64  `json:"successor,omitempty"` // see [Release.Successor]
}

// Release returns a release with only the summary's fields.
func (p PushPart) Release() Release {
	return Release{ID: p.ID, Module: p.Module, Version: p.Version, State: p.State, Message: p.Message, Successor: p.Successor}
}

// Name returns the release's name for display, such as "shop v7". Without a version, it uses the ID.
func (r Release) Name() string {
	if r.Version == 0 {
		return fmt.Sprintf("release %d of %s", r.ID, cmp.Or(r.Module, "a push"))
	}
	return fmt.Sprintf("%s v%d", r.Module, r.Version)
}

// DescribeState returns the release's state for display, with its place in the queue.
func (r Release) DescribeState() string {
	if r.Successor != 0 {
		return "overruled"
	}
	if r.State != ReleaseQueued || r.Position == 0 {
		return r.State
	}
	return fmt.Sprintf("%s at position %d", r.State, r.Position)
}

// Done reports whether the release has reached its final state.
func (r Release) Done() bool {
	return r.State == ReleaseSucceeded || r.State == ReleaseUnconfirmed || r.Failed()
}

// Failed reports whether the release has ended after a failure or a cancellation.
func (r Release) Failed() bool { return r.State == ReleaseRolledBack || r.State == ReleaseFailed }

// PushedGenerations returns the last generation that a [ReleasePush] sent to each node that it pushed as a whole.
func (r Release) PushedGenerations() map[string]int64 {
	sent := map[string]int64{}
	for _, step := range r.Steps {
		if step.Kind == StepPush || sent[step.Node] > 0 {
			sent[step.Node] = max(sent[step.Node], step.Generation)
		}
	}
	return sent
}

// ReleaseRef identifies a release.
type ReleaseRef struct {
	ID int64 `json:"id"` // ID of the release
}

// ReleaseWatchIn is a request to wait up to 10 s until a release is done or its revision exceeds After.
type ReleaseWatchIn struct {
	ID    int64 `json:"id"`              // ID of the release
	After int64 `json:"after,omitempty"` // the last [Release.Revision] that the caller has seen
}

// ReleaseListIn selects releases.
type ReleaseListIn struct {
	Module string `json:"module,omitempty"` // only this module's releases, and the pushes that changed its manifest
	Active bool   `json:"active,omitempty"` // only unfinished releases
	Limit  int    `json:"limit,omitempty"`  // 20 by default, at most 1000
	Offset int    `json:"offset,omitempty"` // number of releases to skip
}

// ReleaseListOut lists releases, newest first.
type ReleaseListOut struct {
	Releases []Release         `json:"releases"`
	More     bool              `json:"more,omitempty"`    // there are older releases
	Commits  map[string]Commit `json:"commits,omitempty"` // the source of the releases, by manifest digest
}

// LabelSteps returns steps for printing, in which the replicas of a stop or start have that verb instead of "deploy".
func LabelSteps(steps []ReleaseStep, kind, reason string) []ReleaseStep {
	verb := map[string]string{"start": "start", "stop": "stop", "scale to 0": "stop"}[reason]
	if kind != ReleaseScale || verb == "" {
		return steps
	}
	steps = slices.Clone(steps)
	for i := range steps {
		if steps[i].Kind == StepReplica {
			steps[i].Kind = verb
		}
	}
	return steps
}

// MergeBatches returns steps for display, with one for each batch. Its Node is the result of joinNodes.
func MergeBatches(steps []ReleaseStep, joinNodes func([]string) string) (merged []ReleaseStep) {
	var nodes []string
	for i, step := range steps {
		nodes = append(nodes, step.Node)
		if i+1 < len(steps) && step.Batch > 0 && step.Batch == steps[i+1].Batch {
			continue
		}
		step.Node = joinNodes(nodes)
		step.Batch = 0
		merged = append(merged, step)
		nodes = nil
	}
	return merged
}

// UnplacedReplicas returns the plan's replicas that fit on no node.
func (p ReleasePlan) UnplacedReplicas() []Reservation {
	if p.Placed == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.Placed.Reservations), func(r Reservation) bool { return len(r.Allocations) > 0 })
}
