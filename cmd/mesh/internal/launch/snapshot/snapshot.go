// Package snapshot turns a directory on this machine into an upload; see package upload.
//
// [List] selects the files once. Detection and checks read them through [Snapshot.Files]. [Snapshot.Prepare] then applies what
// depends on the module, and packs them.
package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Snapshot holds the files to upload.
type Snapshot struct {
	// Notes name the local files that a deploy does not ship.
	Notes []string
	// Archive and Checkout are set by [Snapshot.Prepare]. The same files always give the same archive.
	Archive  []byte
	Checkout *api.Checkout
	// After is the digest of the mesh's newest snapshot when this one was compared with the deployed work.
	After string

	dir   string
	tree  *worktree.Tree
	files map[string]worktree.File
	// notSource holds the files that are uploaded, but are not the author's work, such as data.
	notSource map[string]bool
	sensitive sensitiveFiles
	envEdits  map[string]envEdit // by name; files has the committed versions
}

// List selects the files in dir that git would commit, except for other modules, the file private, and untracked env files,
// credentials, backups and dumps. A tracked env file is as in HEAD.
func List(ctx context.Context, dir, private string) (*Snapshot, error) {
	tree, err := worktree.List(ctx, dir)
	if err != nil {
		return nil, err
	}
	if err := checkIgnoreFiles(tree.Files); err != nil {
		return nil, err
	}
	s := &Snapshot{dir: dir, tree: tree, files: maps.Clone(tree.Files), notSource: map[string]bool{}, envEdits: map[string]envEdit{}}
	for _, name := range s.namesOf(private) {
		delete(s.files, name)
	}
	var envFiles, trackedEnvFiles, modules []string
	for name, file := range s.files {
		switch {
		case name == ".env" && !file.Tracked: // it becomes the config
		case upload.IsEnvFile(name) && !file.Tracked:
			envFiles = append(envFiles, name)
		case upload.IsEnvFile(name):
			trackedEnvFiles = append(trackedEnvFiles, name)
			continue
		case strings.HasSuffix(name, "/"+project.ModuleFile) && definesModule(file):
			modules = append(modules, name)
		default:
			continue
		}
		delete(s.files, name)
	}
	if err := s.useCommitted(ctx, trackedEnvFiles); err != nil {
		return nil, err
	}
	if s.sensitive, err = findSensitiveFiles(s.files); err != nil {
		return nil, err
	}
	for name := range s.sensitive {
		delete(s.files, name)
	}
	s.note("not uploaded, because a deploy could publish it: %s; if a build needs a dump, add it to git", s.sensitive.describe())
	s.note("not uploaded, because env files may hold secrets: %s; store their variables with mesh config import, or commit one that a build needs", envFiles)
	s.note("not uploaded, because a snapshot holds one module: %s", modules)
	s.note("not uploaded, because the submodule is not checked out: %s; run git submodule update --init --recursive", tree.AbsentSubmodules)
	return s, nil
}

// Of returns the packed snapshot of files that are in no directory.
func Of(files map[string][]byte) (*Snapshot, error) {
	s := &Snapshot{files: map[string]worktree.File{}}
	s.Add(files)
	return s, s.pack()
}

func definesModule(file worktree.File) bool {
	text, _ := file.Read(upload.PartBytes) // packing the file reports the error
	return upload.DefinesModule(bytes.NewReader(text))
}

// note adds a note about some files, if there are any.
func (s *Snapshot) note(format string, names []string) {
	if len(names) > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf(format, listNames(names)))
	}
}

func listNames(names []string) string {
	return shortlist.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ", 20)
}

// Add adds generated files, in place of any with the same names.
func (s *Snapshot) Add(generated map[string][]byte) {
	for name, content := range generated {
		s.files[name] = worktree.Text(string(content))
	}
}

// Has reports whether the snapshot has a file of this machine, other than an env file that git tracks.
func (s *Snapshot) Has(file string) bool {
	return slices.ContainsFunc(s.namesOf(file), func(name string) bool { return !upload.IsEnvFile(name) })
}

// namesOf returns the names under which the snapshot has a file of this machine.
func (s *Snapshot) namesOf(file string) (names []string) {
	wanted, err := os.Stat(file)
	if err != nil {
		return nil
	}
	for name := range s.files {
		if info, err := os.Lstat(filepath.Join(s.dir, name)); err == nil && info.Size() == wanted.Size() && os.SameFile(info, wanted) {
			names = append(names, name)
		}
	}
	return names
}

// Len returns the number of files.
func (s *Snapshot) Len() int { return len(s.files) }

// Digest returns the digest of the archive.
func (s *Snapshot) Digest() string { return schema.Digest(s.Archive) }

// Files returns the files as a build would see them.
func (s *Snapshot) Files() (plan.Files, error) {
	return plan.Selected(&worktree.Tree{Files: s.files, AbsentSubmodules: s.tree.AbsentSubmodules})
}

// Prepare leaves out the files that the module does not use, lists its data, and packs the result. It fails if that exceeds a limit.
func (s *Snapshot) Prepare(ctx context.Context) error {
	if err := s.sensitive.refuseSeeds(s.files, s.tree.InGit()); err != nil {
		return err
	}
	read := s.recordReads()
	module, expansion, err := s.expandModule(ctx)
	if err != nil {
		return err
	}
	if err := s.refuseEnvEdits(ctx, module.Module, expansion); err != nil {
		return err
	}
	s.omitDockerIgnored(module, read)
	if err := s.checkLimits(); err != nil { // before any step that reads every file
		return err
	}
	s.listData(module.Module)
	if err := s.pack(); err != nil {
		return err
	}
	source := maps.Clone(s.files)
	maps.DeleteFunc(source, func(name string, _ worktree.File) bool { return s.notSource[name] })
	checkout, err := s.tree.Describe(ctx, source)
	if err != nil {
		return err
	}
	if len(checkout.Edits) > upload.MaxEdits {
		checkout.Edits = nil
	}
	module.Files, err = s.Files()
	s.Checkout, s.Notes = new(api.Checkout(checkout)), append(s.Notes, module.LineEndWarnings()...)
	return err
}

func (s *Snapshot) readModule() (*schema.Module, error) {
	file, exists := s.files[project.ModuleFile]
	if !exists {
		return nil, errors.New("git ignores module.json, which a snapshot needs; remove it from .gitignore")
	}
	text, err := file.Read(schema.MaxModuleBytes + 1)
	if err != nil {
		return nil, err
	}
	return schema.ParseModule(project.ModuleFile, text)
}

// expandModule returns the snapshot's module, with the services of its Compose project, and that project's expansion, if any.
func (s *Snapshot) expandModule(ctx context.Context) (m plan.Module, _ *composefile.Expansion, err error) {
	if m.Module, err = s.readModule(); err != nil {
		return m, nil, err
	}
	if len(m.Inputs) > 0 {
		return m, nil, errors.New(`a snapshot has only the module's directory, so it cannot have "inputs"; ` +
			`commit and push the module, so that the mesh reads its repository`)
	}
	if m.Files, err = s.Files(); err != nil {
		return m, nil, err
	}
	if m.Compose == nil {
		return m, nil, nil
	}
	source, err := inspect.Rules{Files: m.Files}.Source(ctx, s.dir, m.Module)
	if err != nil {
		return m, nil, err
	}
	expansion, err := composefile.Expand(ctx, source.Tree(), "", m.Module)
	if err != nil {
		return m, nil, err
	}
	m.Module = expansion.Module
	return m, expansion, nil
}

// namesIn returns the sorted names of the files at or below a path.
func (s *Snapshot) namesIn(dir string) (names []string) {
	for name := range s.files {
		if subpath.WithinRelative(name, dir) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
