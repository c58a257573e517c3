package api

import (
	"slices"
	"strings"
	"time"
)

// The methods that back up modules' data to a restic target, and restore and move it.
var (
	// BackupTargetSet starts a run that prepares a target. Backups go there once the run has succeeded. It takes the target from any
	// other mesh that writes there.
	BackupTargetSet = Call[BackupTargetIn, BackupRun]{"backups", "setTarget", "mesh:backups:configure", Mutation}
	// BackupTargetRemove stops all backups. It deletes nothing at the target.
	BackupTargetRemove = Call[None, None]{"backups", "removeTarget", "mesh:backups:configure", Mutation}
	// BackupPolicySet replaces the schedule, the retention and the excluded modules. Without a target, it accepts only
	// the excluded modules, which then get no hourly restore points and no warning from the self-check.
	BackupPolicySet = Call[BackupPolicy, BackupPolicy]{"backups", "setPolicy", "mesh:backups:configure", Mutation}
	// BackupStatusShow returns the target, the policy and the state of each module's backups.
	BackupStatusShow = Call[None, BackupStatus]{"backups", "status", "mesh:backups:read", Query}
	// BackupStart backs up one module now, or everything that the schedule covers. Without a target, it writes restore points.
	BackupStart = Call[BackupModuleIn, BackupRuns]{"backups", "start", "mesh:backups:run", Mutation}
	// BackupScan starts a run that reads the list of a module's backups from the target.
	BackupScan = Call[BackupModuleIn, BackupRun]{"backups", "scan", "mesh:backups:run", Mutation}
	// BackupList returns a module's backups as of the last run that read the target.
	BackupList = Call[BackupModuleIn, DataBackups]{"backups", "list", "mesh:backups:read", Query}
	// BackupRestore starts a run that replaces a module's data with a backup.
	BackupRestore = Call[RestoreIn, BackupRun]{"backups", "restore", "mesh:backups:restore", Mutation}
	// BackupMove starts a run that moves a module's data to another node, by way of the target.
	BackupMove = Call[MoveIn, BackupRun]{"backups", "move", "mesh:backups:restore", Mutation}
	// BackupAdopt chooses between two copies of a module's data, after a recovery of the mesh has forgotten a move.
	BackupAdopt = Call[AdoptIn, AdoptOut]{"backups", "adopt", "mesh:backups:restore", Mutation}
	// BackupRunShow returns the progress of a run.
	BackupRunShow = Call[BackupRunRef, BackupRun]{"backups", "run", "mesh:backups:read", Query}
	// BackupCancel makes a module's run fail and undo its changes, unless the module is already being started on the new data.
	BackupCancel = Call[BackupModuleIn, BackupRun]{"backups", "cancel", "mesh:backups:restore", Mutation}
	// BackupDownload streams the mesh's own backup to the host that stores it. It takes a ticket instead of a token,
	// and is a query so that callers without either cannot fill the audit log.
	BackupDownload = Call[BackupTicket, File]{"backups", "download", "mesh:backups:write", Query}
)

// MeshBackups takes the place of a module's name for the mesh's own backups.
const MeshBackups = "_mesh"

// BackupTarget is a place for backups. It contains one restic repository for each module.
type BackupTarget struct {
	// Location is a directory that the nodes share, or an S3 URL such as https://s3.example.com/BUCKET/PREFIX.
	Location  string `json:"location"`
	AccessKey string `json:"accessKey,omitempty"` // required for S3
	SecretKey string `json:"secretKey,omitempty"` // required for S3
	Region    string `json:"region,omitempty"`    // of the S3 bucket
	CA        string `json:"ca,omitempty"`        // PEM; empty for the node's public CAs
}

// BackupTargetIn selects the target for all backups.
type BackupTargetIn struct {
	Target BackupTarget `json:"target"` // where to store the backups
	// Secret determines the repositories' passwords, and has 32 to 256 characters. The CLI derives it from the recovery
	// key.
	Secret    string `json:"secret"`
	Recipient string `json:"recipient"`      // public key of that recovery key
	Node      string `json:"node,omitempty"` // stores the mesh's own backups; the default is a controller's node
	// AllowLocal accepts a directory on the disk of a node's data, about which Mesh would otherwise warn.
	AllowLocal bool `json:"allowLocal,omitzero"`
}

// BackupPolicy specifies when backups are written, and how long they are retained.
type BackupPolicy struct {
	Schedule string          `json:"schedule"`           // cron expression; empty for no schedule
	TimeZone string          `json:"timeZone,omitempty"` // of the schedule, such as Europe/Paris; the default is UTC
	Keep     BackupRetention `json:"keep"`               // which backups to retain
	Exclude  []string        `json:"exclude,omitempty"`  // patterns of the module names that the schedule skips, such as shop-pr-*
	// PauseSeconds limits, by module, how long a backup pauses its containers. The default is 10, and 0 turns the pause off.
	// A request without the field keeps the present limits.
	PauseSeconds map[string]int `json:"pauseSeconds,omitzero"`
	// KeepHours retains all of a module's backups for this many hours, in addition to Keep. It is initially 48, and at most 1000.
	// A request without the field keeps the present value.
	KeepHours *int `json:"keepHours,omitzero"`
}

// BackupRetention selects the backups to keep. Periods are in UTC, and count only if they have a backup.
type BackupRetention struct {
	Last    int `json:"last"`    // number of newest backups, from 1 to 1000
	Daily   int `json:"daily"`   // number of days whose last backup is kept, at most 1000
	Weekly  int `json:"weekly"`  // the same for weeks
	Monthly int `json:"monthly"` // the same for months
}

// BackupStatus describes the configuration and health of the backups.
type BackupStatus struct {
	Location string          `json:"location,omitempty"` // empty if there is no target
	Policy   BackupPolicy    `json:"policy"`
	Next     time.Time       `json:"next,omitzero"` // the next scheduled backup
	Modules  []ModuleBackups `json:"modules"`
	// Unprotected lists the modules that have data and are not excluded, while there is no target.
	Unprotected []string `json:"unprotected,omitempty"`
	// LocalTo names a node whose disk has both its data and the target, unless the operator has accepted that.
	LocalTo string `json:"localTo,omitempty"`
	// ReplacedBy is set if another mesh has taken the target. The schedule then writes restore points instead of backups.
	ReplacedBy *BackupWriter `json:"replacedBy,omitempty"`
	// Rehearsal is set if the mesh only reads the target, which is production's. The schedule then writes restore points too.
	Rehearsal bool `json:"rehearsal,omitempty"`
	// Running lists the unfinished runs of every kind, including imports without a target.
	Running []BackupRun `json:"running,omitempty"`
}

// BackupWriter describes the one mesh that may write to a target.
type BackupWriter struct {
	Number int       `json:"number"` // grows each time that a mesh takes the target
	Since  time.Time `json:"since"`  // when it took the target
}

// ModuleBackups summarises the backups of a module, or of [MeshBackups].
type ModuleBackups struct {
	Module    string     `json:"module"`
	Scheduled bool       `json:"scheduled"`       // the schedule covers the module
	Count     int        `json:"count"`           // number of backups
	Newest    time.Time  `json:"newest,omitzero"` // time of the newest backup
	LastRun   *BackupRun `json:"lastRun,omitempty"`
	LastTrial *BackupRun `json:"lastTrial,omitempty"` // the last trial restore
}

// BackupModuleIn names a module, or [MeshBackups].
type BackupModuleIn struct {
	// Module is a module's name, or "_mesh" for the mesh's own backups. Only [BackupStart] accepts none, and then backs up
	// everything that the schedule covers.
	Module string `json:"module,omitempty"`
	// AllowEmpty makes [BackupStart] accept that a volume or path of the named module has become empty, or an extra database is gone.
	AllowEmpty bool `json:"allowEmpty,omitzero"`
}

// DataBackups lists backups, newest first.
type DataBackups struct {
	Backups []DataBackup   `json:"backups"`
	Points  []RestorePoint `json:"points,omitempty"` // on the nodes, and restored only by their ID
	// Stale lists the backups that a mesh wrote after another had taken the target. They are restored only by their ID.
	Stale []DataBackup `json:"stale,omitempty"`
	// Versions is keyed by the ID of a backup or restore point. It lacks those that have only data, as in earlier releases.
	Versions map[string]*BackupVersion `json:"versions,omitempty"`
}

// RestorePoint is a backup that Mesh wrote before it changed or deleted data, or for lack of a target. It stays on the nodes that had the data.
type RestorePoint struct {
	DataBackup
	Reason  string    `json:"reason"`  // the step that it precedes, for display
	Expires time.Time `json:"expires"` // when it can no longer be restored
	// Undo is the command that restores the point.
	Undo string `json:"undo,omitempty"`
	// WithVersion is set if undoing that step also returns to the point's version; see [RestoreIn.WithVersion].
	WithVersion bool `json:"withVersion,omitempty"`
	// Routine marks the point of a deploy or of a backup without a target, which a node deletes early if it needs the space.
	Routine bool `json:"routine,omitzero"`
	// Leftover marks a point with one volume or database that the module did not use.
	Leftover bool `json:"leftover,omitzero"`
	// Ignored marks a point with files of a replaced container that do not count as data. Such points come last, and are displayed only on request.
	Ignored bool `json:"ignored,omitzero"`
}

// DataBackup is a complete backup of one module.
type DataBackup struct {
	ID    string       `json:"id"`
	Time  time.Time    `json:"time"` // when the backup was taken
	Parts []BackupPart `json:"parts"`
	// Location is where it is. The controller omits it unless the backup is from before the mesh's keys were replaced.
	Location string `json:"location,omitempty"`
	// Stale is set if its mesh wrote it after another had taken the target.
	Stale bool `json:"stale,omitzero"`
}

// The kinds of [BackupPart].
const (
	PartVolume   = "volume"
	PartPath     = "path"
	PartDatabase = "database"
	PartMesh     = "mesh" // the file that mesh-genesis restore reads
)

// BackupPart is one volume, path or database of a module.
type BackupPart struct {
	Kind     string `json:"kind"` // volume, path, database or mesh
	Name     string `json:"name"` // a path is written as in module.json
	Node     string `json:"node"`
	Provider string `json:"provider,omitempty"` // the module that serves a database
	Snapshot string `json:"snapshot,omitempty"` // restic's ID
	Bytes    int64  `json:"bytes,omitempty"`    // before compression
	// Extensions lists a database's PostgreSQL extensions that a superuser installed.
	Extensions []string `json:"extensions,omitempty"`
	// Roles lists the PostgreSQL roles, other than Mesh's, that a database's grants and policies name.
	Roles []string `json:"roles,omitempty"`
	// Live is set if the files changed while they were read: pauseOff, pauseExpired, noSpace, otherWriter or copyFailed.
	Live LiveCause `json:"live,omitempty"`
	// DatabasesOnly is set if a restore point has only the databases in this volume or path. Its restore leaves the other files alone.
	DatabasesOnly bool `json:"databasesOnly,omitzero"`
	// Extras lists a database's extra databases. The part's size includes theirs.
	Extras []ExtraDatabase `json:"extras,omitempty"`
	// ICU is set if one of these databases has an ICU collation.
	ICU bool `json:"icu,omitzero"`
}

// ExtraDatabase is a database that is saved and restored with a module's main one.
type ExtraDatabase struct {
	Name       string   `json:"name"`                 // as in module.json
	Snapshot   string   `json:"snapshot,omitempty"`   // restic's ID
	Bytes      int64    `json:"bytes,omitempty"`      // before compression
	Extensions []string `json:"extensions,omitempty"` // as for the main database
	Roles      []string `json:"roles,omitempty"`      // as for the main database
}

// String describes the part for display.
func (p BackupPart) String() string {
	if p.Provider != "" && p.Provider != "postgres" { // a module's databases all have the same name
		return p.Kind + " " + p.Name + " in " + p.Provider
	}
	return p.Kind + " " + p.Name
}

// DescribeParts lists parts for display.
func DescribeParts(parts []BackupPart) string {
	names := make([]string, len(parts))
	for i, part := range parts {
		names[i] = part.String()
		if part.DatabasesOnly {
			names[i] = "databases in " + names[i]
		}
		for _, extra := range part.Extras {
			names[i] += " + " + extra.Name
		}
	}
	return strings.Join(names, ", ")
}

// MoveIn specifies where a module's data goes. Data that it does not mention stays where it is.
type MoveIn struct {
	Module   string `json:"module"`
	To       string `json:"to,omitempty"`       // new node of the replica and its files
	From     string `json:"from,omitempty"`     // selects the replica, if there are several
	Provider string `json:"provider,omitempty"` // new provider of the database, as module@node
	DryRun   bool   `json:"dryRun,omitempty"`   // only return the steps
	// Secrets is required if the dry run has returned [BackupRun.Secrets].
	Secrets *ResealedSecrets `json:"secrets,omitempty"`
	// NewSecrets lets a node that cannot open the data's generated secrets use other values.
	NewSecrets bool `json:"newSecrets,omitzero"`
}

// Values of [RestoreIn.Only].
const (
	OnlyFiles    = "files"
	OnlyDatabase = "database"
)

// RestoreIn selects a backup, and where to restore it.
type RestoreIn struct {
	MoveIn
	Backup string `json:"backup,omitempty"` // ID of the backup; the default is the newest
	Only   string `json:"only,omitempty"`   // "files" or "database"; empty restores both
	// FromModule restores a backup of this other module, without its config and secrets. The caller needs the permission on both.
	FromModule string `json:"fromModule,omitempty"`
	// WithSecrets also copies the generated secrets of FromModule. The caller must be allowed to reveal both modules' config.
	WithSecrets bool `json:"withSecrets,omitempty"`
	// WithVersion also returns to the backup's build, settings, config, secrets and domains. A removed module always does.
	WithVersion bool `json:"withVersion,omitzero"`
	// NoBackup skips the restore point, so the restore cannot be undone.
	NoBackup bool `json:"noBackup,omitzero"`
	// Partial restores the rows of a PostgreSQL dump that does not load whole. The run then fails with its data in place, and names
	// what it has left out.
	Partial bool `json:"partial,omitzero"`
}

// AdoptIn chooses the copy of its data that a module is to use. No data is copied or deleted.
type AdoptIn struct {
	Module string `json:"module"`
	Older  bool   `json:"older,omitempty"`  // return to the copy in the mesh's backup, instead of keeping the one that runs
	DryRun bool   `json:"dryRun,omitempty"` // only describe the two copies
}

// AdoptOut describes the result of [BackupAdopt], which takes effect with the next push.
type AdoptOut struct {
	Kept    string    `json:"kept"`             // the place of the chosen copy, for display
	Left    string    `json:"left"`             // the place of the other one
	Diverge time.Time `json:"diverge,omitzero"` // when the data moved; later writes are only in the newer copy
}

// The kinds of [BackupRun].
const (
	RunTarget   = "target"
	RunBackup   = "backup"
	RunScan     = "scan"
	RunRestore  = "restore"
	RunMove     = "move"
	RunPoint    = "point"    // writes a restore point for another operation
	RunDeletion = "deletion" // writes a restore point, and deletes a volume or databases
	RunTrial    = "trial"
)

// The states of a [BackupRun].
const (
	RunRunning   = "running"
	RunSucceeded = "succeeded"
	RunFailed    = "failed"
)

// BackupRun is an operation on a module's backups. A module has at most one in progress.
type BackupRun struct {
	ID      string       `json:"id"`
	Module  string       `json:"module"`
	Kind    string       `json:"kind"` // target, backup, scan, point, deletion, trial, restore or move
	By      string       `json:"by"`
	Backup  string       `json:"backup,omitempty"` // ID of the backup that it writes or restores
	State   string       `json:"state"`            // running, succeeded or failed
	Message string       `json:"message,omitempty"`
	Steps   []BackupStep `json:"steps"` // a failure appends the steps that undo the run
	Started time.Time    `json:"started"`
	Ended   time.Time    `json:"ended,omitzero"`

	// DataInPlace marks a failed restore or move that has taken effect. Repeating it would discard new writes.
	DataInPlace bool `json:"dataInPlace,omitzero"`
	// RestorePoint is the ID of the backup that undoes the run, or of the point that a backup without a target has written.
	RestorePoint string `json:"restorePoint,omitempty"`
	// Skipped marks a failed trial that has found no fault in the backup, but could not check all of it.
	Skipped bool `json:"skipped,omitzero"`
	// WithVersion marks a restore that also changes the module's version, as its undo must.
	WithVersion bool `json:"withVersion,omitzero"`
	// Import marks a restore that loads an uploaded dump.
	Import bool `json:"import,omitempty"`
	// Secrets lists, in a dry run, those that a client must seal again; see [MoveIn.Secrets].
	Secrets []EscrowedSecret `json:"secrets,omitempty"`
	// PausedMillis is the longest time for which a backup has paused a replica.
	PausedMillis int64 `json:"pausedMillis,omitzero"`
}

// PartlyFailed reports whether a restore or move has taken effect, but a later step has failed.
func (r BackupRun) PartlyFailed() bool {
	hasFailedStep := slices.ContainsFunc(r.Steps, func(s BackupStep) bool { return s.State == StepFailed })
	return r.DataInPlace || (r.State == RunSucceeded && hasFailedStep) // earlier releases report a success
}

// DescribeKind returns the run's kind for display.
func (r BackupRun) DescribeKind() string {
	if r.Import {
		return "import"
	}
	return r.Kind
}

// DescribeState returns the run's state for display.
func (r BackupRun) DescribeState() string {
	if r.PartlyFailed() {
		return "partly failed"
	}
	if r.Skipped {
		return "skipped"
	}
	return r.State
}

// BackupStep is one step of a run. It has the states of a [ReleaseStep].
type BackupStep struct {
	Description string `json:"description"` // the step, for display
	State       string `json:"state"`       // a value of [ReleaseStep.State]
}

// BackupRuns lists runs.
type BackupRuns struct {
	Runs []BackupRun `json:"runs"`
}

// BackupRunRef identifies a run.
type BackupRunRef struct {
	Module string `json:"module"` // name of the module, or "_mesh" for the mesh's own backups
	ID     string `json:"id"`     // ID of the run
}

// BackupTicket authorises a host to download the mesh's backup during one step of a run.
type BackupTicket struct {
	Ticket string `json:"ticket"` // from the command that the host received
}
