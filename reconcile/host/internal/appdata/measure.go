package appdata

import (
	"context"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Measure handles [command.MeasureData].
func (r *Runner) Measure(ctx context.Context, order command.Order) (any, error) {
	var in command.MeasureDataIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	var out command.BackupOut
	for _, part := range in.Parts {
		if size, err := r.measurePart(ctx, in.Module, part); err == nil { // a server may be stopped, or its tool too old
			part.Bytes = size
			r.measureExtras(ctx, in.Module, &part)
			out.Parts = append(out.Parts, part.BackupPart)
		}
	}
	return out, nil
}

func (r *Runner) measureExtras(ctx context.Context, module string, part *command.BackupPart) {
	names, _ := r.listExtras(ctx, *part) // sizes are only for display
	for _, name := range names {
		extra := api.ExtraDatabase{Name: name}
		extra.Bytes, _ = r.measurePart(ctx, module, extraPart(*part, extra))
		part.Bytes, part.Extras = part.Bytes+extra.Bytes, append(part.Extras, extra)
	}
}

func (r *Runner) measurePart(ctx context.Context, module string, part command.BackupPart) (int64, error) {
	switch part.Kind {
	case api.PartPath:
		return files.DirectorySizeContext(ctx, r.Machine.Path(part.Path))
	case api.PartVolume:
		dir, err := r.Machine.Volume(ctx, module, part.Name, false)
		if err != nil {
			return 0, err
		}
		return files.DirectorySizeContext(ctx, dir)
	}
	size, err := r.openDatabase(module, part).printedSize(ctx, part.Tool)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(size, 10, 64)
}

func (d databaseCopier) printedSize(ctx context.Context, tool string) (string, error) {
	if tool == "" {
		return d.psql(ctx, "postgres", `SELECT pg_database_size(:'live');`)
	}
	var out strings.Builder
	err := d.exec(ctx, nil, &out, tool, databasetool.Size, d.part.Name)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(out.String()), nil
}

// exceedsSize reports whether a tree is larger than limit. Each entry counts as at least one block, which bounds the time.
func exceedsSize(root string, limit int64) bool {
	const blockBytes = 4096
	var total int64
	_ = filepath.Walk(root, func(_ string, info fs.FileInfo, _ error) error { // the application may delete files meanwhile
		if info != nil {
			total += max(info.Size(), blockBytes)
		}
		if total > limit {
			return filepath.SkipAll
		}
		return nil
	})
	return total > limit
}
