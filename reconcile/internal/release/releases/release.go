package releases

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// release is a row of mesh.releases.
type release struct {
	api.Release
	progress
	locks    []string
	versions versionChange
	planned  bool     // the versions are final, and have been stored
	lines    [][]byte // the column states; see [lazyState]
}

// progress is the state that only an unfinished release needs.
type progress struct {
	Retry     bool     `json:"retry,omitempty"`
	Only      []string `json:"only,omitempty"`      // see [api.ReleaseIn.Nodes]
	Batch     string   `json:"batch,omitempty"`     // see [api.ReleaseIn.Batch]
	Build     string   `json:"build,omitempty"`     // see [api.ReleaseIn.Manifest]
	KeepBuild bool     `json:"keepBuild,omitempty"` // see [api.ReleaseIn.KeepBuild]
	// StopsOrStarts is set if the request stopped or started the module.
	StopsOrStarts bool     `json:"stopsOrStarts,omitempty"`
	WithData      bool     `json:"withData,omitempty"` // see [api.ReleaseWorkflow.WithData]
	Restored      versions `json:"restored,omitempty"` // see [Restore.Versions]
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
	Targets map[string]target `json:"targets"`
	Plan    []step            `json:"plan"`
	Failure string            `json:"failure,omitempty"`
	Scans   scans             `json:"scans,omitzero"`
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

	Part    part          `json:"part,omitzero"`
	Pushing *pushProgress `json:"pushing,omitempty"` // only for a push itself
}

// target is the state from which a release copies changes to a node.
type target struct {
	State *lazyState `json:"state"`
	// Modules lists the modules to add, update or remove here. It is empty on a node that only hosts a provider.
	Modules []string `json:"modules,omitempty"`
	// Whole is set if a push sends the node its whole declaration. Early lists the providers that change in it, which the release may
	// need before that.
	Whole bool     `json:"whole,omitempty"`
	Early []string `json:"early,omitempty"`
	// JointOrder is set if the module changes together with its partners here. They all visit such nodes in this order.
	JointOrder int                   `json:"jointOrder,omitempty"`
	Providers  map[string][]provider `json:"providers,omitempty"` // by consumer
	Blocked    []api.Blocked         `json:"blocked,omitempty"`
	// NoRegistry is set if State omits the node's access to the registry and the broker, because the push sends that itself.
	NoRegistry bool `json:"noRegistry,omitempty"`
}

func (t target) state() splice.State { return t.State.get() }

// withRegistry returns a node's state with the target's access to the registry and the broker.
func (t target) withRegistry(state splice.State) splice.State {
	if t.NoRegistry {
		return state
	}
	return state.WithRegistry(t.state())
}

func (t target) changes(module string) bool { return slices.Contains(t.Modules, module) }

// updates reports whether the release may replace the version of a module that the node has.
func (t target) updates(module string) bool {
	return t.changes(module) || slices.Contains(t.Early, module)
}

type provider struct {
	Module string `json:"module"`
	Node   string `json:"node"`
	Grants bool   `json:"grants,omitempty"` // it creates an account for each consumer
}

func providersOf(resolution compose.Resolution) map[string][]provider {
	all := map[string][]provider{}
	for _, placed := range resolution.Modules {
		module := placed.Assignment.Module
		for _, provision := range sortedKeys(placed.Bindings) {
			if b := placed.Bindings[provision]; b.Node != "" && b.Module != module {
				for node := range strings.FieldsSeq(cmp.Or(b.Members, b.Node)) {
					all[module] = append(all[module], provider{Module: b.Module, Node: node, Grants: b.Grants != ""})
				}
			}
		}
	}
	return all
}

// step is a planned change and its progress.
type step struct {
	api.ReleaseStep
	// Install is set if the step copies the module itself, and not only grants.
	Install bool `json:"install,omitempty"`
	// Grants lists the grants to copy or revoke.
	Grants []string `json:"grants,omitempty"`
	// Generations is set if the step tells a provider that the module's data has arrived on its node.
	Generations bool `json:"generations,omitempty"`
	// Optional is set if the release continues when the node is unreachable.
	Optional bool `json:"optional,omitempty"`
	// Unconfirmed is set if the step undoes a change that the node never confirmed. Such a node may be stuck, so the
	// other replicas wait for it only briefly.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Blind is set for the one replica that is sent although all nodes are unreachable.
	Blind bool `json:"blind,omitempty"`
	// Confirmed is set once a replica has passed its health check. Restarts is how often its processes had restarted by then.
	Confirmed bool         `json:"confirmed,omitempty"`
	Restarts  int          `json:"restarts,omitempty"`
	Soak      *reportTimer `json:"soak,omitempty"`
	// NoGuests is set once the step is known to have no VM. Checking it then does not decode its target.
	NoGuests bool `json:"noGuests,omitempty"`
	// Undoes is set for an inherited step; see [release.contentToUndo].
	Undoes string `json:"undoes,omitempty"`
	// JobStarted is set if a job was running when its node became unreachable.
	JobStarted bool `json:"jobStarted,omitempty"`
	// Member is set if the step changes the grants of a member of postgres-cluster. Spare of the members' steps may fail.
	Member bool `json:"member,omitempty"`
	Spare  int  `json:"spare,omitempty"`
	// Together and Alone override whether the step runs at the same time as its neighbours; see [planner.orderMembers].
	Together bool `json:"together,omitempty"`
	Alone    bool `json:"alone,omitempty"`
	// Save is set if the step writes a restore point.
	Save *plannedPoint `json:"save,omitempty"`
	// Before holds the module and grants that the step replaced.
	Before           *lazyState `json:"before,omitzero"`
	Deadline         time.Time  `json:"deadline,omitzero"`
	UnreachableSince time.Time  `json:"unreachableSince,omitzero"`
	// Whole is set if the push sends the step with the node's whole declaration. Late is set for a job that must follow that.
	Whole bool `json:"whole,omitempty"`
	Late  bool `json:"late,omitempty"`
	// Joint is set if the step shares a declaration with those of the module's partners.
	Joint bool `json:"joint,omitempty"`

	// These last for one pass.
	arrived  bool // the joint step waits only for its partners
	justSent bool
	refused  string // why it could not be sent or checked
}

func (s step) before() splice.State { return s.Before.get() }

func (s *step) start() {
	s.State = api.StepRunning
	s.Message = ""
}

// unsent reports whether the step has started, and waits for its declaration; see [sendQueue].
func (s step) unsent() bool {
	return s.State == api.StepRunning && s.Kind != api.StepJob && s.Kind != api.StepSave && s.Generation == 0 && s.refused == ""
}

func newStep(kind, node, module string) step {
	return step{ReleaseStep: api.ReleaseStep{Kind: kind, Node: node, Module: module, State: api.StepPending}}
}

func (s step) open() bool { return s.State == api.StepPending || s.State == api.StepRunning }

// cleansUp reports whether the step follows the point at which the release can no longer be rolled back.
func (s step) cleansUp() bool {
	return (s.Kind == api.StepRemove && !s.Joint) || s.Kind == api.StepRevoke
}

// runsWith reports whether two adjacent steps run at the same time.
func (s step) runsWith(other step) bool {
	if s.Whole || other.Whole {
		return s.Whole == other.Whole
	}
	concurrent := s.Kind == api.StepProvider || (s.cleansUp() && !s.Alone) || (s.Together && other.Together)
	return s.sharesBatch(other) || (concurrent && s.Kind == other.Kind && s.Module == other.Module)
}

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
	first := slices.IndexFunc(r.Plan, step.open)
	if first < 0 {
		return nil
	}
	end := first + 1
	for end < len(r.Plan) && r.Plan[first].runsWith(r.Plan[end]) {
		end++
	}
	return r.Plan[first:end]
}

// apply returns a node's state after a step.
func (r *release) apply(s step, state splice.State) splice.State {
	t := r.Targets[s.Node]
	switch s.Kind {
	case api.StepRevoke:
		return state.WithGrants(splice.State{}, s.Grants)
	case api.StepRemove:
		return state.WithModule(splice.State{}, s.Module).WithDataGeneration(t.state(), s.Module)
	case api.StepRestore:
		if s.Install && state.Content(s.Module) == r.contentToUndo(s) { // otherwise the node was rolled back meanwhile
			state = state.WithModule(s.before(), s.Module)
		}
		return state.WithGrants(s.before(), s.Grants)
	}
	if s.Install && (t.updates(s.Module) || !state.Has(s.Module)) { // another release may have started a dependency meanwhile
		state = t.withRegistry(state.WithModule(t.state(), s.Module))
	}
	if s.Generations {
		state = state.WithDataGeneration(t.state(), r.Module)
	}
	return state.WithGrants(t.state(), s.Grants)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
