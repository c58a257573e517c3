package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// faultyHandler wraps the controller's handler to abort or stall backup downloads midway.
type faultyHandler struct {
	http.Handler
	cut, hang atomic.Bool
}

func (l *faultyHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == api.BackupWrite.Path() {
		w = &faultyWriter{ResponseWriter: w, faults: l, r: r}
	}
	l.Handler.ServeHTTP(w, r)
}

type faultyWriter struct {
	http.ResponseWriter
	faults *faultyHandler
	r      *http.Request
	n      int
}

func (c *faultyWriter) Write(p []byte) (int, error) {
	if c.n += len(p); c.n > 300 && c.faults.hang.Load() {
		<-c.r.Context().Done()
		panic(http.ErrAbortHandler)
	}
	if c.n > 300 && c.faults.cut.Load() {
		_ = http.NewResponseController(c.ResponseWriter).Flush()
		panic(http.ErrAbortHandler)
	}
	return c.ResponseWriter.Write(p)
}

func TestBackupIsWrittenAtomically(t *testing.T) {
	m := reconciletest.New(t)
	reconciletest.Until(t, "the controller is ready", m.Host.Ready)
	faults := &faultyHandler{Handler: m.Handler()}
	o := newOperator(t, faults)
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", o.file.Token) })
	dir := t.TempDir()
	file := filepath.Join(dir, "mesh.backup")

	o.run("backup").wantExit(exitUsage).wantStderr("-o FILE")
	o.run("backup", "-o", file).wantExit(exitFailed).wantStderr("no recovery key", "mesh backup key")
	key := o.run("backup", "key").wantExit(exitDone).wantStdout("AGE-SECRET-KEY-PQ-1", "recovery key of mesh lab").wantStderr("shown only once").stdout
	if again := o.run("backup", "key").wantExit(exitFailed).wantStderr("created by anna", "--replace"); again.stdout != "" {
		t.Errorf("an unregistered key was printed:\n%s", again.stdout)
	}
	o.run("backup", "-o", file).wantExit(exitFailed).wantStderr("first node's installation keys", "mesh-genesis install")
	m.Transact(func(tx pgx.Tx) error {
		return reconcile.StoreInstallation(t.Context(), tx, m.Config.DeclarationKey, reconcile.Installation{Node: "n1"})
	})

	faults.cut.Store(true)
	o.run("backup", "-o", file).wantExit(exitFailed).wantStderr("download interrupted", "not saved")
	faults.hang.Store(true)
	o.run("backup", "-o", file, "--timeout", "1s").wantExit(exitTimeout)
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files after failed backups = %v, %v, want none", left, err)
	}
	faults.cut.Store(false)
	faults.hang.Store(false)

	link := filepath.Join(t.TempDir(), "device") // a symlink, so that a bug cannot replace the real /dev/null
	if err := os.Symlink("/dev/null", link); err != nil {
		t.Fatal(err)
	}
	o.run("backup", "-y", "-o", link).wantExit(exitUsage).wantStderr("is not a regular file", "-o -")
	o.run("backup", "-y", "-o", dir).wantExit(exitUsage).wantStderr("is not a regular file")
	o.run("backup", "-o", file).wantExit(exitDone).wantStderr("wrote")
	first, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	o.run("backup", "-o", file).wantExit(exitUsage).wantStderr("already exists", "-y")
	if now, err := os.ReadFile(file); err != nil || string(now) != string(first) {
		t.Error("the backup was overwritten without -y")
	}
	o.run("backup", "-o", file, "-y").wantExit(exitDone)
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("backup mode = %v, %v, want 0600", info.Mode(), err)
	}
	const lacks = "it lacks the keys ca.pem" // the file is whole, but no installer has created this mesh
	o.runWithInput(t.Context(), key, nil, "backup", "verify", file, "--key-file", "-").wantExit(exitFailed).wantStderr(lacks, "the module controller")
	other := o.run("backup", "key", "--replace").wantExit(exitDone).stdout
	o.runWithInput(t.Context(), other, nil, "backup", "verify", file, "--key-file", "-").wantExit(exitFailed).wantStderr("encrypted for another recovery key")
	piped := o.run("backup", "-o", "-").wantExit(exitDone).stdout
	if err := os.WriteFile(file, []byte(piped), 0o600); err != nil {
		t.Fatal(err)
	}
	o.runWithInput(t.Context(), other, nil, "backup", "verify", file, "--key-file", "-").wantExit(exitFailed).wantStderr(lacks)

	m.Transact(func(tx pgx.Tx) error {
		withoutKeys := reconcile.Installation{Node: "n1", Files: map[string][]byte{backupfile.PortsFile: []byte("{}")}}
		return reconcile.StoreInstallation(t.Context(), tx, m.Config.DeclarationKey, withoutKeys)
	})
	o.run("backup", "-o", file, "-y").wantExit(exitFailed).wantStderr(lacks, "mesh-genesis install")
	if listed := strings.Count(o.run("backup", "ls").wantExit(exitDone).stdout, " anna "); listed != 3 {
		t.Errorf("listed %d backups, want 3", listed)
	}
}
