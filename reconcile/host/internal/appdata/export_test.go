package appdata

import (
	"context"
	"io"
	"os"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

// startExport returns the dump of the node's database, which its caller reads at its own pace.
func (n *node) startExport() *io.PipeReader {
	dump, writer := io.Pipe()
	n.Cleanup(func() { dump.Close() })
	grant := command.DatabaseGrant{Operation: command.DatabaseExport, Module: n.in.Module, Part: n.in.Parts[0]}
	go func() {
		writer.CloseWithError(n.runner.ServeDatabase(n.Context(), grant, stream.Stdio{Stdout: writer, Stderr: io.Discard}))
	}()
	return dump
}

func TestExportHoldsNoLockWhileItsClientReads(t *testing.T) {
	t.Parallel()
	n := newImportNode(t, "slow")
	n.sql("slow", `CREATE TABLE orders AS SELECT md5(i::text) FROM generate_series(1, 50000) i`)
	dump := n.startExport()
	header := make([]byte, 5)
	_, err := io.ReadFull(dump, header)
	n.must(err)
	// The server releases pg_dump's locks just after it has exited, and autovacuum yields only to a request that waits.
	n.sql("slow", `BEGIN; SET LOCAL lock_timeout = '30s'; LOCK TABLE orders; COMMIT`)
	size, err := io.Copy(io.Discard, dump)
	if n.must(err); string(header) != "PGDMP" || size < 500_000 {
		t.Errorf("the dump starts with %q and has %d bytes, want PGDMP and all rows", header, size)
	}
	if left, _ := os.ReadDir(n.runner.StagingDir); len(left) > 0 {
		t.Errorf("leftovers = %v, want none", left)
	}
}

// heldDumps is a node whose exports do not end until release is closed.
type heldDumps struct {
	*node
	started, release chan struct{}
}

func (h heldDumps) Exec(ctx context.Context, resource string, program []string, stdin io.Reader, stdout io.Writer) error {
	if _, toFile := stdout.(*os.File); toFile {
		close(h.started)
		<-h.release
	}
	return h.node.Exec(ctx, resource, program, stdin, stdout)
}

func TestPointOfADeployWaitsForTheDumpOfAnExport(t *testing.T) {
	t.Parallel()
	n := newImportNode(t, "held")
	held := heldDumps{n.node, make(chan struct{}), make(chan struct{})}
	n.runner.Machine = held
	n.startExport()
	<-held.started

	n.in.Point = "point"
	n.in.Routine = true
	saved := make(chan error, 1)
	go func() { saved <- n.try(command.BackupSave) }()
	marker := n.runner.pointDirectory(n.in.Module, "point") + "/" + routineMarker
	testenv.Eventually(t, time.Minute, "the point is written", func() bool { return exists(marker) })
	n.sql("held", "SELECT") // takes longer than the rest of the save
	if n.runner.commandOnPoint("point") == nil {
		t.Error("the save has ended during the dump, want it to wait")
	}
	close(held.release)
	if err := <-saved; err != nil {
		t.Errorf("save = %v, want a success while the client has read nothing", err)
	}
}
