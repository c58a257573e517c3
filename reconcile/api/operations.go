package api

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// The methods for operations: requests of several steps, which the controller stores and runs. Each step needs the same
// permissions as the method that it stands for.
var (
	// OperationDeploy starts to build and release a module.
	OperationDeploy = Call[DeployIn, Operation]{"operations", "deploy", "mesh:delivery:push", Mutation}
	// OperationLaunch starts to give a module its source and config, and then to deploy it.
	OperationLaunch = Call[LaunchIn, Operation]{"operations", "launch", "mesh:delivery:push", Mutation}
	// OperationRemove starts to remove a module.
	OperationRemove = Call[RemoveIn, Operation]{"operations", "remove", "mesh:modules:remove", Mutation}
	// OperationDrain starts to drain a node.
	OperationDrain = Call[NodeDrainIn, Operation]{"operations", "drain", "mesh:nodes:cordon", Mutation}
	// OperationRestart starts to restart a module, one node at a time.
	OperationRestart = Call[Target, Operation]{"operations", "restart", "mesh:resources:restart", Mutation}

	// OperationWatch waits for progress of an operation.
	OperationWatch = Call[OperationWatchIn, Operation]{"operations", "watch", "mesh:delivery:read", Query}
	// OperationConfirm accepts the plan of one of the caller's operations.
	OperationConfirm = Call[OperationConfirmIn, Operation]{"operations", "confirm", "mesh:delivery:push", Mutation}
	// OperationCancel cancels an unfinished operation. It needs the permission that started the operation.
	OperationCancel = Call[OperationCancelIn, Operation]{"operations", "cancel", "mesh:delivery:push", Mutation}
	// OperationList lists operations, newest first.
	OperationList = Call[OperationListIn, OperationListOut]{"operations", "list", "mesh:delivery:read", Query}
)

// OperationKind is the request that an [Operation] carries out.
type OperationKind string

// The kinds of [Operation].
const (
	KindDeploy  OperationKind = "deploy"
	KindLaunch  OperationKind = "launch"
	KindRemove  OperationKind = "removal"
	KindDrain   OperationKind = "drain"
	KindRestart OperationKind = "restart"
)

// OperationState is the progress or result of an [Operation].
type OperationState string

// The states of an [Operation].
const (
	OperationRunning    OperationState = "running"
	OperationConfirming OperationState = "confirming" // it waits for [OperationConfirm]
	OperationSucceeded  OperationState = "succeeded"
	OperationFailed     OperationState = "failed"
	OperationCancelled  OperationState = "cancelled"
	OperationOverruled  OperationState = "overruled" // a later request, such as a rollback, took its place
)

// OperationStep is a stage of an [Operation].
type OperationStep string

// The steps of a launch, in order. A deploy has neither [DeploySource] nor [DeployGrant].
const (
	DeploySource  OperationStep = "source"
	DeployPoll    OperationStep = "poll"
	DeployBuild   OperationStep = "build"
	DeployGrant   OperationStep = "grant"
	DeployPlan    OperationStep = "plan"
	DeployRelease OperationStep = "release"
)

// The steps of a removal, in order.
const (
	RemoveWait     OperationStep = "wait" // for the module's earlier releases and backups
	RemoveUndeploy OperationStep = "undeploy"
	RemoveData     OperationStep = "delete-data"
	RemoveRecords  OperationStep = "forget"
)

// The steps of a drain, in order.
const (
	DrainCordon OperationStep = "cordon"
	DrainMove   OperationStep = "move"
	DrainPush   OperationStep = "push"
)

// Operation is the progress or result of a deploy, launch, removal, drain or restart. Only its requester, and callers who
// may read the whole mesh, get its notes, plans, commands and the details of its error.
type Operation struct {
	ID      int64          `json:"id"`
	Kind    OperationKind  `json:"kind"`             // deploy, deploy-all, launch, removal, drain or restart
	Module  string         `json:"module,omitempty"` // empty for a drain or a deploy-all
	Node    string         `json:"node,omitempty"`   // the node of a drain, or of a restart on one node
	By      string         `json:"by"`
	State   OperationState `json:"state"`             // running, confirming, succeeded, failed, cancelled or overruled
	Step    OperationStep  `json:"step,omitempty"`    // the current or last step, such as build
	Message string         `json:"message,omitempty"` // what it waits for, other than its own builds and releases
	Notes   []string       `json:"notes,omitempty"`   // lines for the requester; they are only appended
	Error   *Error         `json:"error,omitempty"`   // why it ended without success; each line of the remedy is a hint
	// Applying is set once the operation has started to change what the nodes run.
	Applying    bool      `json:"applying,omitempty"`
	CancelledBy string    `json:"cancelledBy,omitempty"` // the operator who asked to cancel it
	Revision    int64     `json:"revision"`              // increases with every change
	Created     time.Time `json:"created"`
	Finished    time.Time `json:"finished,omitzero"`

	Builds   []string       `json:"builds,omitempty"`   // IDs of its builds, for [BuildWatch]
	Releases []int64        `json:"releases,omitempty"` // IDs of its releases in order, for [ReleaseWatch]
	Plan     *ReleasePlan   `json:"plan,omitempty"`     // of a deploy or launch, once the module is built
	Removal  *ModuleRemoval `json:"removal,omitempty"`  // what a removal deletes and keeps
	Drain    *DrainPlan     `json:"drain,omitempty"`    // what a drain does to each module
	Push     *NodePush      `json:"push,omitempty"`     // the push that ends a drain
	Commands []Command      `json:"commands,omitempty"` // of a restart
	SetAside int64          `json:"setAside,omitempty"` // identifies the change of a failed deploy, for [DeployIn.Reapply]
	Commit   *CommitDeploy  `json:"commit,omitempty"`   // of a deploy-all

	Promotion *Promotion `json:"promotion,omitempty"` // of a deploy with [DeployIn.From]
	// Newer is set if a deploy has changed nothing, because the module serves this successor of [DeployIn.Commit].
	Newer string `json:"newer,omitempty"`
}

// Done reports whether the operation has reached its final state.
func (o Operation) Done() bool { return o.State != OperationRunning && o.State != OperationConfirming }

// Name returns the operation's name for display, such as "the deploy of shop".
func (o Operation) Name() string {
	if o.Commit != nil {
		return "the deploy of commit " + Commit{Hash: o.Commit.Hash}.Label()
	}
	return fmt.Sprintf("the %s of %s", o.Kind, cmp.Or(o.Module, o.Node))
}

// Values of [Error.Reason] in [Operation.Error].
const (
	ReasonBuildFailed      = "BuildFailed"      // the subject is the build's ID
	ReasonReleaseFailed    = "ReleaseFailed"    // the subject is the release's ID
	ReasonOverruled        = "Overruled"        // see [OperationOverruled]
	ReasonPartlyDone       = "PartlyDone"       // some of the operation's changes remain
	ReasonUnreadableSource = "UnreadableSource" // the subject is the repository's URL
	ReasonMissingConfig    = "MissingConfig"    // see [LaunchIn.Missing]
)

// BuildChoice selects the build that a deploy releases.
type BuildChoice string

// The values of [DeployIn.Build].
const (
	NewestBuild   BuildChoice = ""         // poll the source, and build it if necessary
	LastBuild     BuildChoice = "last"     // the last build, without polling
	DeployedBuild BuildChoice = "deployed" // the build that runs now; see [ReleaseIn.KeepBuild]
)

// DeployIn is a request to deploy a module. Set at most one of Build, Commit and Snapshot.
type DeployIn struct {
	Module string `json:"module"`
	// Build is empty for the newest source, "last" for the last build, or "deployed" for the build that runs now.
	Build        BuildChoice `json:"build,omitempty"`
	Commit       string      `json:"commit,omitempty"`       // deploy this commit of the module's repository
	Snapshot     string      `json:"snapshot,omitempty"`     // deploy the uploaded snapshot with this [Snapshot.Digest]
	UpdateImages bool        `json:"updateImages,omitempty"` // also update the images that move only on request
	Place        *PlaceIn    `json:"place,omitempty"`        // a change of placement; a module that runs nowhere gets one replica
	Batch        string      `json:"batch,omitempty"`        // see [ReleaseIn.Batch]
	Retry        bool        `json:"retry,omitempty"`        // see [ReleaseIn.Retry]
	Reason       string      `json:"reason,omitempty"`       // see [ReleaseIn.Reason]
	Review       bool        `json:"review,omitempty"`       // wait for [OperationConfirm] before releasing

	// Replace deploys Commit even if the module serves a newer commit of the watched ref.
	Replace bool `json:"replace,omitempty"`

	// From names an environment whose running version is promoted, without a build. Review then applies to [Operation.Promotion].
	From string `json:"from,omitempty"`

	NoBackup      bool `json:"noBackup,omitzero"`      // see [ReleaseIn.NoBackup]
	BackupSeconds int  `json:"backupSeconds,omitzero"` // see [ReleaseIn.BackupSeconds]
	SoakSeconds   *int `json:"soakSeconds,omitempty"`  // see [ReleaseIn.SoakSeconds]

	// Change is stored only once the plan is accepted or held back, and is undone if the deploy fails. It requires [DeployedBuild].
	Change *DeployChange `json:"change,omitempty"`
	// Reapply is like Change, but takes the change that [Operation.SetAside] identifies.
	Reapply int64 `json:"reapply,omitempty"`
}

// DeployChange is a change that a deploy carries. Set one field. It needs the permission of the method that it stands for.
type DeployChange struct {
	Config       *ConfigChangeIn `json:"config,omitempty"`       // see [ConfigChange]
	AddDomain    *Domain         `json:"addDomain,omitempty"`    // see [DomainAdd]
	RemoveDomain *Domain         `json:"removeDomain,omitempty"` // see [DomainRemove]
	Protect      *RouteProtectIn `json:"protect,omitempty"`      // see [RouteProtect]
	Unprotect    *RouteSelector  `json:"unprotect,omitempty"`    // see [RouteUnprotect]

	RemoveConditions *RouteConditionsRef `json:"removeConditions,omitempty"` // see [RouteRemoveConditions]
}

// LaunchIn is a request to launch a module. Set either Repository or Snapshot.
type LaunchIn struct {
	Module     string                       `json:"module"`
	Repository string                       `json:"repository,omitempty"`
	Ref        string                       `json:"ref,omitempty"`        // to follow, if the repository is not watched yet
	Credential *schema.RepositoryCredential `json:"credential,omitempty"` // to store for the repository
	Files      map[string]string            `json:"files,omitempty"`      // generated files to store for the repository, by name
	// Tentative removes a repository that the mesh cannot read, because the caller will then upload a snapshot.
	Tentative bool   `json:"tentative,omitempty"`
	Snapshot  string `json:"snapshot,omitempty"` // the [Snapshot.Digest] of the uploaded source
	// TakeOver replaces the module's present source, and lets the new one use its data.
	TakeOver bool              `json:"takeOver,omitempty"`
	Config   map[string]string `json:"config,omitempty"` // variables to set
	// Missing names required variables that have no value. The launch then fails once it has stored the source and config.
	Missing   []string `json:"missing,omitempty"`
	Grant     []string `json:"grant,omitempty"`     // access to the node to allow
	Revoke    []string `json:"revoke,omitempty"`    // grants of the replaced source to revoke
	Replicas  int      `json:"replicas,omitempty"`  // 0 for one, or as many as the module has
	BuildOnly bool     `json:"buildOnly,omitempty"` // stop before the release
	Tenant    string   `json:"tenant,omitempty"`    // that owns the replicas
	Pool      string   `json:"pool,omitempty"`      // in which the replicas run
}

// RemoveIn is a request to remove a module.
type RemoveIn struct {
	Module     string `json:"module"`
	DeleteData bool   `json:"deleteData,omitempty"` // also delete its volumes and databases
	// Confirmed is the [ModuleRemoval.Removed] of a dry run. If it is set, a removal that would remove anything else is refused.
	Confirmed []string `json:"confirmed,omitempty"`
	// NoBackup skips the restore point, so the deletion cannot be undone.
	NoBackup bool `json:"noBackup,omitzero"`
}

// OperationWatchIn is a request to wait up to 10 s until an operation is done or its revision exceeds After.
type OperationWatchIn struct {
	ID    int64 `json:"id"`              // ID of the operation
	After int64 `json:"after,omitempty"` // the last [Operation.Revision] that the caller has seen
}

// OperationConfirmIn accepts a plan.
type OperationConfirmIn struct {
	ID   int64  `json:"id"`   // ID of the operation
	Hash string `json:"hash"` // the [ReleasePlan.Hash] that was reviewed, or the hash that [CommitDeploy] names
	// Values holds the plaintext of each value that [CommitDeploy.Proposed] needs. No method returns it.
	Values *map[string]string `json:"values,omitempty"`
}

// OperationCancelIn selects an operation to cancel.
type OperationCancelIn struct {
	ID             int64 `json:"id"`                       // ID of the operation
	UnlessApplying bool  `json:"unlessApplying,omitempty"` // let it continue if [Operation.Applying] is set
}

// OperationListIn selects operations.
type OperationListIn struct {
	Module string `json:"module,omitempty"` // only this module's operations
	Node   string `json:"node,omitempty"`   // only those that name this node
	Active bool   `json:"active,omitempty"` // only unfinished operations
	Limit  int    `json:"limit,omitempty"`  // 20 by default, at most 1000
}

// OperationListOut lists operations.
type OperationListOut struct {
	Operations []Operation `json:"operations"` // newest first
}

// ReleaseInput is one of the things that a release is made from.
type ReleaseInput string

// The values of [InputChange.Input].
const (
	InputSource    ReleaseInput = "source"
	InputImage     ReleaseInput = "image"
	InputConfig    ReleaseInput = "config"
	InputSetting   ReleaseInput = "setting"
	InputDomain    ReleaseInput = "domain"
	InputPlacement ReleaseInput = "placement"
	InputCount     ReleaseInput = "count"
)

// InputChange is a change that a release makes, in the user's terms. It never has a variable's value.
type InputChange struct {
	Input ReleaseInput `json:"input"`          // source, image, config, setting, domain, placement or count
	Name  string       `json:"name,omitempty"` // of the image, variable, setting, domain or container
	From  string       `json:"from,omitempty"` // the previous state, for display; empty if there is none to show
	To    string       `json:"to"`             // the new state, for display
}

// String describes the change for display.
func (c InputChange) String() string {
	subject := string(c.Input)
	if c.Name != "" {
		subject += " " + c.Name
	}
	if c.From == "" {
		return subject + ": " + c.To
	}
	return subject + ": " + c.From + " → " + c.To
}
