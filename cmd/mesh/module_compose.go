package main

import (
	"context"
	"io/fs"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// localTree implements [composefile.Tree] for the files of a directory that git would commit.
type localTree struct {
	files plan.Files
	hide  func(name string) bool // reports the files that the mesh will not get; may be nil
}

func (t localTree) entry(name string) (archive.Entry, error) {
	files, describes := t.files.(interface {
		Entry(name string) (archive.Entry, error)
	})
	if name == "." {
		return archive.Entry{Kind: archive.Directory}, nil
	}
	if !describes || !t.files.Exists(name) || t.isHidden(name) {
		return archive.Entry{}, fs.ErrNotExist
	}
	return files.Entry(name)
}

func (t localTree) isHidden(name string) bool { return t.hide != nil && t.hide(name) }

// Stat implements [composefile.Tree].
func (t localTree) Stat(name string) (fs.FileMode, int64, error) {
	entry, err := t.entry(name)
	modes := map[archive.Kind]fs.FileMode{archive.Directory: fs.ModeDir, archive.Link: fs.ModeSymlink, archive.Executable: 0o755}
	return modes[entry.Kind], entry.Size, err
}

// Read implements [composefile.Tree].
func (t localTree) Read(name string) ([]byte, error) {
	if entry, err := t.entry(name); err != nil || entry.Kind == archive.Link {
		return []byte(entry.Target), err
	}
	return t.files.Read(name)
}

// List implements [composefile.Tree].
func (t localTree) List(dir string) (names []string, err error) {
	if dir == "." {
		dir = ""
	}
	entries, err := t.files.Entries(dir)
	for _, entry := range entries {
		if first, _, _ := strings.Cut(entry.Name, "/"); !t.isHidden(entry.Name) {
			names = append(names, first)
		}
	}
	return slices.Compact(names), err
}

// checkCompose expands a module for `mesh module check`, and returns its warnings.
func checkCompose(ctx context.Context, local plan.Module) (module *schema.Module, warnings []string, err error) {
	expansion, err := composefile.Expand(ctx, localTree{files: local.Files}, local.Path, local.Module)
	if err != nil {
		return nil, nil, err
	}
	for _, note := range expansion.Notes {
		warnings = append(warnings, note.Where+": "+note.Message)
	}
	for _, v := range expansion.Variables {
		if warning := v.Where + ": " + describeBuildVariable(v); v.Use != composefile.UseRunTime && !v.HasDefault && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
	}
	if grants := neededGrants(expansion); len(grants) > 0 {
		warnings = append(warnings, "the module is held back until an operator has run "+compose.GrantCommand(local.Name, grants))
	}
	return expansion.Module, warnings, nil
}
