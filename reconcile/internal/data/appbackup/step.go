package appbackup

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
)

// The actions of steps, in addition to the names of [command.BackupKinds].
const (
	actionStop     = "stop"
	actionStart    = "start"
	actionRelocate = "relocate" // also stops the modules, because their old node may be unable to
)

// step is a planned action and its progress.
type step struct {
	Action  string           `json:"action"`
	Node    string           `json:"node,omitempty"`
	Parts   []api.BackupPart `json:"parts,omitempty"`
	Modules []string         `json:"modules,omitempty"` // to stop, start or relocate
	Move    relocation       `json:"move,omitzero"`
	// Missing is the module's incomplete data after a relocation; see [moduledata.Incomplete].
	Missing []string `json:"missing,omitempty"`
	// Origin is the place to which a failed move returns. The stop declares it, because the next step empties the new place.
	Origin datageneration.Record `json:"origin,omitzero"`
	// Volumes names those that a relocation takes along.
	Volumes []string `json:"volumes,omitempty"`
	// Recreate is set if a relocation brings back a removed module.
	Recreate *recreation `json:"recreate,omitempty"`
	// Version describes the one that the step restores.
	Version string `json:"version,omitempty"`
	// Objects names the images and source that the step copies.
	Objects []string `json:"objects,omitempty"`
	// Precopy marks a save whose only purpose is to shorten the next one.
	Precopy bool `json:"precopy,omitempty"`
	// LongPause marks a save that repeats one whose pause has reached the default limit.
	LongPause bool `json:"longPause,omitempty"`
	// DumpOnly marks a pre-copy that dumps the databases to the node's disk, and FromDumps the save that uploads them.
	DumpOnly  bool `json:"dumpOnly,omitempty"`
	FromDumps bool `json:"fromDumps,omitempty"`
	// Interrupts marks a commit without parts. A host stops the module's previous command before it runs the next.
	Interrupts bool `json:"interrupts,omitempty"`
	// Point is the restore point that a save writes or a download reads, instead of the target.
	Point string `json:"point,omitempty"`
	// FromModule is set if a download reads another module's backup.
	FromModule string `json:"fromModule,omitempty"`
	// Environment is the one that an actionEnvironment adds.
	Environment *moduleversion.Environment `json:"environment,omitempty"`
	// Deleted is the data that an actionDelete deletes.
	Deleted removal.Data `json:"deleted,omitzero"`
	// Imports marks a download that reads the run's upload.
	Imports bool `json:"imports,omitempty"`
	// Partial marks a download that may leave out parts of a dump.
	Partial bool `json:"partial,omitempty"`
	// KeepAll marks an expiry that deletes only the remains of failed backups and of pre-copies.
	KeepAll bool `json:"keepAll,omitempty"`
	// Optional is set if the run continues when the step fails.
	Optional bool `json:"optional,omitempty"`
	// Undo holds the steps to run if this one has started and the run fails.
	Undo []step `json:"undo,omitempty"`

	Member           string    `json:"member,omitempty"` // runs the command, if Node stands for all members of postgres-cluster
	State            string    `json:"state,omitempty"`  // empty while pending
	Command          string    `json:"command,omitempty"`
	Releases         []string  `json:"releases,omitempty"`
	TicketDigest     string    `json:"ticketDigest,omitempty"`
	UnreachableSince time.Time `json:"unreachableSince,omitzero"`
}

// stepKind is the behaviour of the steps with one action. Each has a file step_ACTION.go.
type stepKind interface {
	describe(s step) string
	// advance starts a step or checks it. An [api.Error] fails the step.
	advance(ctx context.Context, tx pgx.Tx, r runner, s *step) error
	// record stores the result of the step's command.
	record(ctx context.Context, tx pgx.Tx, r runner, s step, out command.BackupOut) error
	failureRule() failureRule
	// remedy tells the operator how to complete a step that failed after a restore or move had taken effect.
	remedy(r *run, s step) string
}

// failureRule describes how a kind of step differs from the others in [run.fail].
type failureRule struct {
	leavesGap   bool // its failure only leaves a gap in the backup's version
	cleansUp    bool // it often fails for the same reason as the step that it undoes, so that is not reported
	undoesLast  bool // it can take long, so it must not delay the start of the module
	independent bool // its failure does not prevent the steps of that kind on other nodes
}

var stepKinds = map[string]stepKind{
	command.BackupPrepare.Name:  prepareStep{},
	command.BackupSave.Name:     saveStep{},
	command.BackupEscrow.Name:   escrowStep{},
	command.BackupRecord.Name:   recordStep{},
	command.BackupExpire.Name:   expireStep{},
	command.BackupScan.Name:     scanStep{},
	command.RestoreStage.Name:   stageStep{},
	command.RestoreSwap.Name:    swapStep{},
	command.RestoreCommit.Name:  commitStep{},
	command.RestoreRevert.Name:  revertStep{},
	command.RestoreTrial.Name:   trialStep{},
	command.RestoreVersion.Name: downloadVersionStep{},
	actionDelete:                deleteStep{},
	actionEnvironment:           environmentStep{},
	actionStop:                  releasingStep{},
	actionStart:                 startStep{},
	actionRelocate:              relocateStep{},
	actionVersion:               versionStep{},
	actionUndoVersion:           undoVersionStep{},
}

// kind also accepts an action that a later release has stored.
func (s step) kind() stepKind {
	if kind, known := stepKinds[s.Action]; known {
		return kind
	}
	if s.Node == "" {
		return releasingStep{}
	}
	return hostStep{}
}

// String describes the step for display.
func (s step) String() string { return s.kind().describe(s) }

func (s step) isOpen() bool { return s.State == "" || s.State == api.StepRunning }

func (s step) canMoveBack() bool { return s.Action == actionRelocate && len(s.Undo) > 0 }

// on names the step's node, for the end of its description.
func (s step) on() string {
	if s.host() == dbcluster.AllMembers {
		return " on a member of " + dbcluster.Module
	}
	return " on " + s.host()
}

// basicStep has the defaults of a [stepKind].
type basicStep struct{}

func (basicStep) describe(s step) string { return s.Action + " " + strings.Join(s.Modules, ", ") }

func (basicStep) record(context.Context, pgx.Tx, runner, step, command.BackupOut) error { return nil }

func (basicStep) failureRule() failureRule { return failureRule{} }

func (basicStep) remedy(r *run, _ step) string { return "run mesh backup run " + r.Module }

// hostStep sends one of the [command.BackupKinds].
type hostStep struct{ basicStep }

func (hostStep) advance(ctx context.Context, tx pgx.Tx, r runner, s *step) error {
	if s.Command == "" {
		return r.sendCommand(ctx, tx, s)
	}
	result, err := r.checkCommand(ctx, tx, s)
	if err != nil {
		return err
	}
	if s.State != api.StepDone {
		return nil
	}
	var out command.BackupOut
	if err := json.Unmarshal(result, &out); err != nil {
		return failure("its result has expired or is invalid")
	}
	return s.kind().record(ctx, tx, r, *s, out)
}

// releasingStep starts a release of each of its modules.
type releasingStep struct{ basicStep }

func (releasingStep) advance(ctx context.Context, tx pgx.Tx, r runner, s *step) error {
	if len(s.Releases) == 0 {
		return r.startReleases(ctx, tx, s)
	}
	return r.checkReleases(ctx, tx, s)
}
