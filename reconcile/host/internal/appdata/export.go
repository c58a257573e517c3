package appdata

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// export dumps to the node's disk first. A dump locks its tables, and must not do so for as long as the client takes to read it.
func (d databaseStream) export(ctx context.Context, to io.Writer) error {
	file, err := createUnlinked(d.StagingDir)
	if err != nil {
		return err
	}
	defer file.Close()
	err = whileSpaceLasts(ctx, d.StagingDir, 0, func(ctx context.Context) error {
		defer d.exports.begin(d.Module)()
		return d.dump(ctx, file)
	})
	if errors.Is(err, mirror.ErrNoSpace) {
		return command.Refuse(command.Refused, "%s has no room for the dump; free space there, or use your own client: mesh database url %s", d.Node, d.Module)
	}
	if err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = io.Copy(to, file)
	return err
}

func (d databaseStream) dump(ctx context.Context, to io.Writer) error {
	if tool := d.grant.Part.Tool; tool != "" {
		return d.exec(ctx, nil, to, tool, databasetool.Dump, d.part.Name)
	}
	return d.exec(ctx, nil, to, "pg_dump", "--username=postgres", "--format=custom", "--lock-wait-timeout=10min", "--dbname="+d.part.Name)
}

// createUnlinked returns a file without a name, whose space is free once it is closed.
func createUnlinked(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(dir, "export-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// exportDumps tracks the exports that hold locks. The zero value is ready for use.
type exportDumps struct {
	running sync.Map // maps a channel, which is closed at the end of a dump, to its module
}

func (e *exportDumps) begin(module string) (end func()) {
	done := make(chan struct{})
	e.running.Store(done, module)
	return func() {
		e.running.Delete(done)
		close(done)
	}
}

// wait returns once the present dumps of a module have ended.
func (e *exportDumps) wait(ctx context.Context, module string) error {
	for done, owner := range e.running.Range {
		if owner != module {
			continue
		}
		select {
		case <-done.(chan struct{}):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
