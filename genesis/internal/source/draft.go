package source

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git"
)

// Draft is a private copy of an installation's source. The mesh sees none of its changes before [Draft.Install], so it
// cannot build a release without the plugins.
type Draft struct {
	installation, private layout.Layout
	installed             string // the installation's head commit, if it has one
}

// NewDraft copies an installation's source. The caller must close the draft.
func NewDraft(ctx context.Context, l layout.Layout) (*Draft, error) {
	dir, err := os.MkdirTemp(l.TempDir(), "draft-")
	if err != nil {
		return nil, err
	}
	d := &Draft{installation: l, private: layout.Layout{Dir: dir}}
	if !files.Exists(l.SourceDir() + "/HEAD") {
		return d, nil
	}
	d.installed, err = copyRepository(ctx, d.private, l.SourceDir())
	if err != nil && git.ReasonOf(err) != git.EmptyRepository { // left by an interrupted import
		return nil, errors.Join(fmt.Errorf("copy Mesh's source: %w", err), d.Close())
	}
	return d, nil
}

// Close deletes the copy.
func (d *Draft) Close() error { return os.RemoveAll(d.private.Dir) }

// Repository returns the path of the copy.
func (d *Draft) Repository() string { return d.private.SourceDir() }

// Import replaces the draft's files, like [Import].
func (d *Draft) Import(ctx context.Context, location string, edits ...Edit) error {
	_, err := Import(ctx, d.private, location, edits...)
	return err
}

// SetPlugins replaces the draft's added plugins, and reports whether it then differs from the installation's source.
func (d *Draft) SetPlugins(ctx context.Context, set plugins.Set) (differs bool, _ error) {
	reader, err := git.New(git.Config{Dir: d.private.Path("genesis", "fetch")})
	if err != nil {
		return false, err
	}
	defer reader.Close()
	head, err := reader.Fetch(ctx, d.Repository(), mainBranch, nil)
	if err != nil {
		return false, err
	}
	defer head.Close()
	edit, err := set.Link(git.NewFiles(head.Objects, head.Tree))
	if err != nil {
		return false, err
	}
	edit.Ref, edit.Parent = mainBranch, d.installed
	commit, err := edit.Apply(d.Repository())
	return commit != d.installed, err
}

// Install makes the draft the installation's source, and returns its head commit.
func (d *Draft) Install(ctx context.Context) (string, error) {
	return copyRepository(ctx, d.installation, d.Repository())
}
