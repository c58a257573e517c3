package snapshot

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/schema"
)

// envEdit holds the versions of an env file that differs from HEAD.
type envEdit struct{ committed, edited []byte }

// useCommitted replaces env files with their versions in HEAD, or removes those that HEAD lacks, and records the edits. It compares
// content, because people hide such edits from git status with --skip-worktree.
func (s *Snapshot) useCommitted(ctx context.Context, names []string) error {
	committed, err := s.tree.Committed(ctx, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		var edit envEdit
		if edit.edited, err = s.files[name].Read(upload.PartBytes); err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		file, isCommitted := committed[name]
		if isCommitted {
			edit.committed, _ = file.Read(upload.PartBytes) // it is in memory
		}
		if isCommitted && file.Size == s.files[name].Size && bytes.Equal(edit.committed, edit.edited) {
			continue
		}
		s.envEdits[name] = edit
		if !isCommitted || bytes.HasPrefix(edit.committed, []byte("\x00GITCRYPT")) { // only this checkout can decrypt that
			delete(s.files, name)
			continue
		}
		s.files[name] = file
	}
	return nil
}

// refuseEnvEdits fails if the module would run without the uncommitted content of an env file. That is any but the project's .env,
// which a launch stores as config. expansion is nil unless the module is a Compose project.
func (s *Snapshot) refuseEnvEdits(ctx context.Context, module *schema.Module, expansion *composefile.Expansion) error {
	dotEnv := ".env"
	if expansion != nil {
		dotEnv = path.Join(path.Dir(module.Compose.Files[0]), ".env")
		// Only the expansion shows that a file such as web.vars is an env file.
		unusual := slices.DeleteFunc(slices.Clone(expansion.EnvFiles), upload.IsEnvFile)
		if err := s.useCommitted(ctx, unusual); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.envEdits)) {
		_, isUploaded := s.files[name]
		isConfig := name == dotEnv && (!isUploaded || (!mountsFile(module, name) && s.envEdits[name].fitsConfig(expansion)))
		if !isConfig {
			return uncommittedEnvError(name, s.tree.Files[name])
		}
	}
	return nil
}

func mountsFile(module *schema.Module, name string) bool {
	return slices.ContainsFunc(module.Resources, func(r schema.Resource) bool {
		return slices.ContainsFunc(r.Files, func(file schema.ContainerFile) bool { return file.Source == name })
	})
}

// fitsConfig reports whether the config can make the committed file act as the edited one. It cannot remove a committed value, and
// a Compose project gets only the variables that it asks for.
func (e envEdit) fitsConfig(expansion *composefile.Expansion) bool {
	committed := composefile.ParseEnvExample(string(e.committed))
	edited := composefile.ParseEnvExample(string(e.edited))
	for name, old := range committed {
		value, isKept := edited[name]
		isDeleted := !isKept || (value == "" && buildrules.IsPasswordVariable(name))
		if old != "" && isDeleted {
			return false
		}
	}
	for name, value := range edited {
		if expansion != nil && value != committed[name] && !usesVariable(expansion, name) {
			return false
		}
	}
	return true
}

func usesVariable(expansion *composefile.Expansion, name string) bool {
	for _, prefixes := range expansion.Built.EnvFiles {
		if slices.Contains(prefixes, "") {
			return true
		}
	}
	_, isCopied := expansion.Module.Compose.Variables[name]
	return isCopied || slices.ContainsFunc(expansion.Variables, func(v composefile.Variable) bool { return v.Name == name })
}

func uncommittedEnvError(name string, file worktree.File) error {
	remedy := "echo " + shellword.Quote("/"+name) + " >> .gitignore"
	switch {
	case file.Tracked && upload.IsEnvFile(name):
		remedy = "git rm --cached -f " + shellword.Quote(name)
	case file.Tracked:
		remedy += " && git rm --cached -f " + shellword.Quote(name)
	}
	return fmt.Errorf("the env file %s has uncommitted content, which a deploy could publish; commit it if it has no secret, or else run: %s", name, remedy)
}
