package command

import (
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// CapabilityFileLimit is reported by a host that has restic, which it needs for [BackupIn.MaxFileBytes].
const CapabilityFileLimit = "backup-file-limit"

// RestorePointLifetime is how long a host retains a restore point, at least.
const RestorePointLifetime = 7 * 24 * time.Hour

// The steps of backups and restores. Each can be repeated.
var (
	BackupPrepare = backupKind("backup.prepare") // create the repository, or check its password
	BackupSave    = backupKind("backup.save")    // write a snapshot of each part that exists
	BackupRecord  = backupKind("backup.record")  // make saved parts a backup
	BackupExpire  = backupKind("backup.expire")  // delete old backups, and the remains of failed ones
	BackupScan    = backupKind("backup.scan")    // list the backups
	RestoreStage  = backupKind("restore.stage")  // download each part next to the present data
	RestoreSwap   = backupKind("restore.swap")   // exchange the present data with the download
	RestoreCommit = backupKind("restore.commit") // delete the replaced data
	RestoreRevert = backupKind("restore.revert") // return to the replaced data, and delete the download
)

// BackupKinds lists the commands for backups and restores.
var BackupKinds = []Kind{
	BackupPrepare, BackupSave, BackupRecord, BackupExpire, BackupScan, RestoreStage, RestoreSwap, RestoreCommit, RestoreRevert,
	RestoreTrial,
	BackupEscrow, RestoreVersion,
}

func backupKind(name string) Kind {
	return Kind{Name: name, Lane: LaneBackup, RetrySafe: true, Attested: true, Timeout: 24 * time.Hour, Payload: BackupIn{}}
}

// BackupIn is the payload of all [BackupKinds].
type BackupIn struct {
	Run    string              `json:"run"`
	Module string              `json:"module"`
	Access schema.Sealed       `json:"access"` // a [BackupAccess] as JSON
	Parts  []BackupPart        `json:"parts,omitempty"`
	Time   time.Time           `json:"time"` // start of the run
	Keep   api.BackupRetention `json:"keep"`

	// KeepNew means that the module has been started on the new data, and may have written to it. [RestoreRevert] then
	// renames that data instead of deleting it.
	KeepNew bool `json:"keepNew,omitzero"`
	// PauseSeconds is how long [BackupSave] may pause the module's containers, to save its files from one instant.
	PauseSeconds int `json:"pauseSeconds,omitzero"`
	// FromModule makes [RestoreStage] read this other module's backup or point. Access is then for that module.
	FromModule string         `json:"fromModule,omitempty"`
	Version    *BackupVersion `json:"version,omitempty"`
	// Point makes [BackupSave] and [RestoreStage] use the restore point with this ID on the node, instead of the target.
	Point string `json:"point,omitempty"`
	// Upload makes [RestoreStage] read the [api.DumpUpload] with this ID, which the later steps delete.
	Upload string `json:"upload,omitempty"`
	// Routine lets the host evict that point when it needs the space.
	Routine bool `json:"routine,omitzero"`
	// Periodic marks a point that takes the place of a backup. The host evicts it before those of deploys.
	Periodic bool `json:"periodic,omitzero"`
	// BeforeJob marks a routine point that precedes a release job.
	BeforeJob bool `json:"beforeJob,omitzero"`
	// KeepHours makes [BackupExpire] also keep the backups of that many hours.
	KeepHours int `json:"keepHours,omitzero"`
	// KeepIDs makes [BackupExpire] also keep these backups.
	KeepIDs []string `json:"keepIds,omitempty"`
	// KeepDatabases retains the PostgreSQL databases of the run's point on their server, in case a dump does not load. [BackupSave]
	// then copies them, and [RestoreCommit] renames the replaced ones.
	KeepDatabases bool `json:"keepDatabases,omitzero"`
	// MaxFileBytes makes [BackupSave] save only the databases of each larger volume or path. It requires [CapabilityFileLimit].
	MaxFileBytes int64 `json:"maxFileBytes,omitzero"`
	// Partial lets [RestoreStage] leave out the parts of a PostgreSQL dump that fail.
	Partial bool `json:"partial,omitzero"`
	// Background runs the command at a low priority.
	Background bool `json:"background,omitzero"`
	// DumpOnly makes [BackupSave] dump the databases to the node's disk. It returns no parts if they do not fit there.
	DumpOnly bool `json:"dumpOnly,omitzero"`
	// FromDumps makes [BackupSave] upload those dumps. Its databases are the parts that the earlier command has returned.
	FromDumps bool `json:"fromDumps,omitzero"`
	// Claim makes the host check that the mesh is the target's writer. See [BackupOut.ReplacedBy].
	Claim *BackupClaim `json:"claim,omitempty"`
}

// BackupClaim identifies the mesh that wants to write to a target.
type BackupClaim struct {
	Mesh  string `json:"mesh"`           // random, and new after each recovery of the mesh
	Epoch int64  `json:"epoch,omitzero"` // of the mesh's last restore, if it has had one
	Force bool   `json:"force,omitzero"` // take the target from any writer
}

// BackupPart is a part of a module's data, and its place on the node that receives the command.
type BackupPart struct {
	api.BackupPart
	Path string `json:"path,omitempty"` // for [api.PartPath], the name with its references resolved
	Tool string `json:"tool,omitempty"` // for [api.PartDatabase], the provider's program that copies it; empty for PostgreSQL
	// ToolHasExtras means that Tool has the commands for extra databases.
	ToolHasExtras bool `json:"toolHasExtras,omitzero"`
}

// BackupAccess gives a host access to one module's repository.
type BackupAccess struct {
	Target   api.BackupTarget `json:"target"`
	Password string           `json:"password"`

	// These fields are set only to save an [api.PartMesh], and with [BackupIn.Version].
	Controller  string `json:"controller,omitempty"`  // host:port
	Fingerprint string `json:"fingerprint,omitempty"` // of the controller's CA
	Ticket      string `json:"ticket,omitempty"`
	// Recipient is the public recovery key. It is set only to save the catalogue's key.
	Recipient string `json:"recipient,omitempty"`
}

// BackupOut is the result of the [BackupKinds].
type BackupOut struct {
	Parts   []api.BackupPart `json:"parts,omitempty"`   // from [BackupSave]
	Backups []api.DataBackup `json:"backups,omitempty"` // from [BackupExpire] and [BackupScan], newest first, and the stale ones last

	// Kept names the data that [RestoreRevert] renamed because of [BackupIn.KeepNew], such as "directory /path".
	Kept []string `json:"kept,omitempty"`
	// PausedMillis is how long [BackupSave] has paused the module.
	PausedMillis int64 `json:"pausedMillis,omitzero"`
	// Trial is the result of [RestoreTrial].
	Trial TrialOut `json:"trial,omitzero"`
	// Escrowed holds, by name, the secrets that [BackupEscrow] has encrypted.
	Escrowed map[string][]byte `json:"escrowed,omitempty"`
	// Notes tell the operator what [RestoreStage] could not restore.
	Notes []string `json:"notes,omitempty"`
	// LeftOut describes the data that the command was allowed to leave out, and did.
	LeftOut []string `json:"leftOut,omitempty"`
	// TargetIsLocal is set if the target is a directory on the file system of the node's data.
	TargetIsLocal bool `json:"targetIsLocal,omitzero"`
	// Evicted lists the IDs of the routine restore points that [BackupSave] has deleted, of any module.
	Evicted []string `json:"evicted,omitempty"`
	// ReplacedBy is set if another mesh is the target's writer. [BackupScan] has still listed the backups, and any other command has
	// done nothing.
	ReplacedBy *api.BackupWriter `json:"replacedBy,omitempty"`
}
