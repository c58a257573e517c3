package appdata

import (
	"context"
	"io"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/api"
)

// toolCopier copies a database with its provider's own tool; see package [databasetool].
type toolCopier struct {
	databaseCopier
	tool string
}

func (t toolCopier) save(ctx context.Context) (api.BackupPart, error) {
	return t.saveStream(ctx, t.part, func(ctx context.Context, w io.Writer) error {
		return t.exec(ctx, nil, w, t.tool, databasetool.Dump, t.part.Name)
	})
}

func (t toolCopier) stage(ctx context.Context) error {
	return t.pipeDump(ctx, true, t.tool, databasetool.Stage, t.part.Name, t.restoreID())
}

// restoreID starts with a letter, so that a tool can use it as an identifier.
func (t toolCopier) restoreID() string { return "r" + t.id }

func (t toolCopier) swap(ctx context.Context) error {
	return t.exec(ctx, nil, io.Discard, t.tool, databasetool.Swap, t.part.Name, t.restoreID())
}

func (t toolCopier) commit(ctx context.Context) error {
	return t.exec(ctx, nil, io.Discard, t.tool, databasetool.Commit, t.part.Name, t.restoreID())
}

func (t toolCopier) revert(ctx context.Context) (string, error) {
	program := []string{t.tool, databasetool.Revert, t.part.Name, t.restoreID()}
	if t.KeepNew {
		program = append(program, t.keptName())
	}
	var kept strings.Builder
	if err := t.exec(ctx, nil, &kept, program...); err != nil || strings.TrimSpace(kept.String()) == "" {
		return "", err
	}
	return strings.TrimSpace(kept.String()) + " in " + t.part.Provider, nil
}
