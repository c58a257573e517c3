// Package restore implements mesh-genesis restore, which recreates a mesh on a bare machine from a backup file or a backup target.
package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/initbuild"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Options are the fields of genesis.Restorer that select and open a backup; they are documented there.
type Options struct {
	File      string
	Key       backupfile.Key
	OtherKeys []backupfile.Key
	Plugins   reconcile.PluginOptions
	From      string
	BackupID  string
	Lost      []string
	Rehearse  bool

	Workstation recovery.Request // has no stage unless mesh setup runs the installer
	Response    io.Writer        // receives the plan that mesh setup requests
}

// Steps are the parts of an installation that a restore repeats. They must work on the installation that [Run] receives.
type Steps struct {
	// Whole phases, which return a note for the journal.
	Preflight              func(context.Context) (string, error)
	InstallKeysAndPrograms func(context.Context) (string, error)
	EnsureRegistry         func(context.Context) (string, error)
	Carry                  func(context.Context) (string, error)
	FetchSource            func(context.Context) (string, error)
	StartFoundation        func(context.Context) (string, error)
	HandOver               func(context.Context) (string, error)
	AwaitCatalogue         func(context.Context) (string, error)
	VerifyImages           func(context.Context) (string, error)

	// Parts of phases.
	PreflightNewInstallation func(context.Context) error
	DescribeNode             func(context.Context) (api.NodeAddIn, schema.Report, error)
	MachineSettings          func() map[string]map[string]string // by module, then by setting
	ApplyFirstDeclaration    func(context.Context, reconcile.AdoptOutput) error
	NewBuild                 func(*registry.Client) initbuild.Build
	WithGoProxyAllowed       func(ctx context.Context, build func(context.Context) (string, error)) (string, error)
}

// restorer holds the options of a restore, and its progress.
type restorer struct {
	*installation.Installation
	options Options
	steps   Steps

	target          *backupTarget  // nil without From
	fileKey         backupfile.Key // decrypts the backup file
	backup          backupfile.Summary
	oldInstallation reconcile.Installation // the keys and configuration in the backup
	state           restoreState
	built           []schema.Result // the control-plane modules that the backup lacked, or had from another release
}

// restoreState is stored on disk so that an interrupted restore can resume.
type restoreState struct {
	Backup string `json:"backup"` // backup ID
	Epoch  int64  `json:"epoch"`

	BackupTime time.Time `json:"backupTime,omitzero"`
	Began      time.Time `json:"began,omitzero"`
	OldAddress string    `json:"oldAddress,omitempty"`
	AtTarget   string    `json:"atTarget,omitempty"`  // the backup's ID at the target
	Recovers   bool      `json:"recovers,omitempty"`  // the target has what a recovery of the modules needs
	Rehearsal  bool      `json:"rehearsal,omitempty"` // mesh setup reads this too
}

// Run verifies the whole backup before it changes anything, then restores it into in.Dir. It is safe to run again with the same
// backup after a failure or interruption.
func Run(ctx context.Context, in *installation.Installation, steps Steps, options Options) error {
	r := &restorer{Installation: in, options: options, steps: steps}
	if err := r.ResolveDir(); err != nil {
		return err
	}
	switch {
	case (r.options.File == "") == (r.options.From == ""):
		return errors.New("restore: pass either --from TARGET or --file BACKUP")
	case r.options.Rehearse && len(r.options.Lost) > 0:
		return errors.New("restore: a rehearsal has no other node, so omit --lost")
	case r.options.Rehearse && files.Exists(host.NewLayout("").ConfigFile()):
		return errors.New("restore: this machine is a node of a mesh, which a rehearsal would cut off: use another one. Nothing was changed")
	case r.options.From != "":
		return r.recoverFromTarget(ctx)
	case r.options.BackupID != "" || len(r.options.Lost) > 0 || r.options.Rehearse:
		return errors.New("restore: --backup, --lost and --rehearse require --from")
	}
	if err := r.checkBackupAndMachine(ctx); err != nil {
		return err
	}
	if err := r.restoreMesh(ctx); err != nil {
		return err
	}
	r.printRemainingSteps(ctx)
	return nil
}

// checkBackupAndMachine takes the installation's options from the backup, and changes nothing.
func (r *restorer) checkBackupAndMachine(ctx context.Context) error {
	started := time.Now()
	if err := r.checkBackupAndTarget(ctx); err != nil {
		return err
	}
	fmt.Fprintf(r.Out, "      backup      %7.1fs  verified: mesh %s as of %s\n", time.Since(started).Seconds(), r.backup.Mesh, r.describeBackup())
	if !r.Layout().HandedOver() && !r.options.Rehearse {
		if err := checkOldMeshIsOff(ctx, r.oldInstallation); err != nil {
			return err
		}
	}
	r.Mesh, r.Node, r.Restoring = r.backup.Mesh, r.backup.Node, true
	r.Foundation = cmp.Or(string(r.oldInstallation.Files["genesis/foundation"]), installation.FoundationProcesses)
	if err := r.resolveExternalFromBackup(); err != nil {
		return err
	}
	if r.options.Rehearse {
		if err := checkRehearsable(r.backup, r.target.hasImages(), r.Services); err != nil {
			return err
		}
	}
	if r.Address == "" && ports.IsLocalAddress(r.backup.Address) {
		r.Address = r.backup.Address
	}
	r.Address = cmp.Or(r.Address, r.options.Workstation.DefaultAddress)
	return r.steps.PreflightNewInstallation(ctx)
}

// backupTime returns the time that mesh backup ls shows. A backup at a target has begun before its file was written.
func (r *restorer) backupTime() time.Time {
	if r.target != nil {
		return r.target.backups[0].Time
	}
	return r.backup.Made
}

// describeBackup returns the time and the ID that mesh backup ls shows.
func (r *restorer) describeBackup() string {
	id := r.backup.ID
	if r.target != nil {
		id = r.target.backups[0].ID
	}
	return fmt.Sprintf("%s (backup %s)", r.backupTime().UTC().Format(time.RFC3339), id)
}

// restoreMesh starts the control plane from a backup that has passed the checks.
func (r *restorer) restoreMesh(ctx context.Context) error {
	unlock, err := r.PrepareAndLockDirectory(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := r.writeRestoreState(); err != nil {
		return err
	}
	defer r.Servers.StopBootstrapRegistry()
	return journal.Run(ctx, r.Layout(), r.Out, r.phases())
}

// Phases returns the names of the restore phases, in order.
func Phases() []string { return journal.Names((&restorer{}).phases()) }

// phases returns the phases that follow verification of the backup.
func (r *restorer) phases() []journal.Phase {
	return []journal.Phase{
		{Name: "preflight", Run: r.steps.Preflight},
		{Name: "keys", Run: r.restoreKeys},
		{Name: "registry", Run: r.steps.EnsureRegistry},
		{Name: "carry", Run: r.steps.Carry},
		{Name: "modules", Run: r.restoreArtifacts},
		{Name: "source", Run: r.withoutGitHost(r.steps.FetchSource)},
		{Name: "foundation", Run: r.restoreFoundation},
		{Name: "database", Run: r.restoreDatabase},
		{Name: "hand-over", Run: r.resumeControlPlane},
		{Name: "watch", Run: r.withoutGitHost(r.steps.AwaitCatalogue)},
		{Name: "builder", Run: r.awaitBuilder},
		{Name: "init build", Run: r.rebuildOwnModules},
		{Name: "proof", Run: r.verifyImagesAfterHostReport},
	}
}

// checkBackupAndTarget verifies the backup file. It also checks that the target directory holds no other
// installation and that the ports of the restored mesh are free.
func (r *restorer) checkBackupAndTarget(ctx context.Context) error {
	r.state = restoreState{}
	err := r.verifyBackup(ctx)
	if err == nil {
		err = r.resolveMigrations()
	}
	if err == nil {
		err = r.withArchive(func(entries *backupfile.Reader) error {
			name, _, err := entries.Next()
			if err != nil || name != backupfile.InstallationName {
				return errors.Join(errors.New("backup is missing the installation's keys and configuration"), err)
			}
			return entries.JSON(&r.oldInstallation)
		})
	}
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", cmp.Or(r.options.From, r.options.File), err)
	}
	for _, node := range r.options.Lost {
		if !slices.Contains(r.backup.Nodes, node) {
			return fmt.Errorf("restore: --lost %s: the backup has only the nodes %s. Nothing was changed", node, strings.Join(r.backup.Nodes, ", "))
		}
	}
	if err := files.ReadJSON(r.Layout().RestoreStateFile(), &r.state); err == nil && r.state.Backup == r.backup.ID {
		if r.state.Recovers && r.target == nil {
			return fmt.Errorf("restore: the recovery in %s began with --from: repeat that command", r.Dir)
		}
		return nil
	}
	// Reject a directory that holds another installation. A journal file alone is allowed: it is left by a
	// restore that was interrupted before it wrote restore.json.
	for _, name := range append([]string{"genesis/restore.json", "genesis/ports.json", "genesis/keys", "programs"}, layout.DataPaths...) {
		if files.Exists(r.Layout().Path(name)) {
			return fmt.Errorf("restore: %s is not empty: it contains %s from another installation; "+
				"choose another --dir, or run mesh-genesis uninstall. Nothing was changed", r.Dir, name)
		}
	}
	for _, port := range r.portsRecordedInBackup() {
		if port == prerequisites.PostgresPort { // published only on the node's address, which the preflight checks
			continue
		}
		if !ports.IsFree("127.0.0.1", port) {
			return fmt.Errorf("restore: port %d, which the mesh in the backup needs, is in use: "+
				"stop the process that ss -ltnp 'sport = :%d' shows. Nothing was changed", port, port)
		}
	}
	r.state = restoreState{}
	return nil
}

func (r *restorer) recoveryKeys() []backupfile.Key {
	return append([]backupfile.Key{r.options.Key}, r.options.OtherKeys...)
}

// verifyBackup finds the key of the backup file, and reads the whole file.
func (r *restorer) verifyBackup(ctx context.Context) (err error) {
	for _, key := range r.recoveryKeys() {
		err = r.withBackupFile(func(file *os.File) (err error) {
			r.backup, err = backupfile.Verify(contextReader{ctx, file}, key)
			return err
		})
		if !errors.Is(err, backupfile.ErrKey) {
			r.fileKey = key
			return err
		}
	}
	if r.target != nil {
		return fmt.Errorf("%w than the target, because the key was replaced; pass each of the two with --key-file, or an earlier --backup", err)
	}
	return err
}

// resolveMigrations checks that every database migration listed in the backup is available. Before checking,
// it drops the migrations of plugins that the user chose to discard, and loads any migration files that the
// user supplied.
func (r *restorer) resolveMigrations() (err error) {
	if len(r.options.Plugins.Migrations) > 0 && len(r.backup.Checksums) == 0 {
		fmt.Fprintln(r.Out, "      warning: this backup has no checksums, so the restored controller verifies the migration files when it starts.\n"+
			"      The backup also omits plugin tables outside the database schema \"mesh\".")
	}
	if r.backup, err = r.options.Plugins.Apply(r.backup); err != nil {
		return err
	}
	return reconcile.CheckMigrations(r.backup)
}

// portsRecordedInBackup returns the ports of the backed-up installation.
func (r *restorer) portsRecordedInBackup() []int {
	byName := map[string]int{}
	_ = json.Unmarshal(r.oldInstallation.Files["genesis/ports.json"], &byName)
	var all []int
	for _, port := range byName {
		all = append(all, port)
	}
	slices.Sort(all)
	return all
}

// writeRestoreState saves the backup ID and the new epoch, so that an interrupted restore can resume. It also
// restores two settings from the backup: the installation's ports, and whether the foundation servers run as
// containers or processes.
func (r *restorer) writeRestoreState() error {
	if r.state.Backup == "" {
		r.state = r.newRestoreState()
		if r.state.Recovers {
			if err := fsutil.WriteFile(r.Layout().RecoveringFile(), nil, 0o600); err != nil {
				return err
			}
		}
		if err := fsutil.WriteJSON(r.Layout().RestoreStateFile(), r.state); err != nil {
			return err
		}
	}
	if files.Exists(r.Layout().PortsFile()) {
		return nil
	}
	if foundation, ok := r.oldInstallation.Files["genesis/foundation"]; ok {
		if err := fsutil.WriteFile(r.Layout().FoundationFile(), foundation, 0o600); err != nil {
			return err
		}
	}
	return fsutil.WriteFile(r.Layout().PortsFile(), r.oldInstallation.Files["genesis/ports.json"], 0o600)
}

// withBackupFile calls fn with the open backup file.
func (r *restorer) withBackupFile(fn func(*os.File) error) error {
	if r.target != nil {
		if _, err := r.target.state.Seek(0, io.SeekStart); err != nil {
			return err
		}
		return fn(r.target.state)
	}
	file, err := os.Open(r.options.File)
	if err != nil {
		return err
	}
	defer file.Close()
	return fn(file)
}

// withArchive calls fn with a reader of the backup archive, positioned after the summary at the start of the
// archive.
func (r *restorer) withArchive(fn func(*backupfile.Reader) error) error {
	return r.withBackupFile(func(file *os.File) error {
		entries, err := backupfile.Open(file, r.fileKey)
		if err != nil {
			return err
		}
		defer entries.Close()
		summary, err := entries.ReadSummary()
		if err != nil {
			return err
		}
		if r.state.Backup != "" && summary.ID != r.state.Backup {
			return errors.New("the backup file was replaced during the recovery")
		}
		return fn(entries)
	})
}

// contextReader is a reader that fails once ctx is done.
type contextReader struct {
	ctx context.Context
	io.Reader
}

func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}

// resolveExternalFromBackup sets r.Services. The options can replace a server that was external at the time
// of the backup.
func (r *restorer) resolveExternalFromBackup() error {
	backedUp, err := external.Decode(r.oldInstallation.Files[external.File])
	if err != nil {
		return err
	}
	saved, err := r.Layout().ReadExternal() // set if an interrupted restore had other options
	if err != nil {
		return err
	}
	if r.Services, err = r.External.Apply(cmp.Or(saved, backedUp)); err != nil {
		return err
	}
	if added := r.Services.Added(backedUp); len(added) > 0 {
		return fmt.Errorf("the mesh in the backup was installed without %s: recover it as it was, then use mesh-genesis move. Nothing was changed",
			strings.Join(added, ", "))
	}
	return nil
}
