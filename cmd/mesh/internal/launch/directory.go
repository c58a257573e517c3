package launch

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (c *Client) planDirectory(ctx context.Context, o Options) (*Plan, error) {
	dir, composeFiles := cmp.Or(o.Target, "."), []string(nil)
	info, err := os.Stat(dir)
	if err != nil {
		return nil, &Error{Usage: true, Message: dir + " is not a directory, a Compose file or a git URL", Hints: []string{
			"for an image: mesh launch --image " + dir,
		}}
	}
	if !info.IsDir() {
		dir, composeFiles = splitComposePath(ctx, o.Target)
	}
	if dotEnv := filepath.Join(dir, filepath.Dir(cmp.Or(composeFiles...)), ".env"); o.EnvFile == "" && fileExists(dotEnv) {
		if o.Variables, err = composefile.ReadEnvFile(dotEnv); err != nil {
			return nil, usageError("%v", err)
		}
	}
	origin, err := DirectoryOrigin(dir)
	if err != nil {
		return nil, err
	}
	uploaded, err := snapshot.List(ctx, dir, c.PrivateFile)
	if err != nil {
		return nil, err
	}
	selected, err := uploaded.Files()
	if err != nil {
		return nil, err
	}
	p, err := project.ProposeDirectory(ctx, project.Options{
		LaunchOptions: o.LaunchOptions, Rules: inspect.Rules{Files: selected}, Dir: dir, ComposeFiles: composeFiles, AllowBuildArg: o.AllowBuildArg,
		Toolchains: meshToolchains{c.API}, Protected: apiclient.ProtectedPages(ctx, c.API, o.LaunchOptions),
	}, cmp.Or(scaffold.UnversionedName(dir), filepath.Base(origin)))
	if err != nil {
		return nil, err
	}
	for name, generated := range p.Files {
		if existing, err := os.ReadFile(filepath.Join(dir, name)); err == nil && name != project.ModuleFile && !bytes.Equal(existing, generated) {
			return nil, &Error{Message: name + " would be replaced by a draft", Hints: []string{"to use it, remove it from .gitignore"}}
		}
	}
	if uploaded.Has(o.EnvFile) {
		return nil, &Error{Usage: true, Message: o.EnvFile + " would be uploaded with the project", Hints: []string{
			"add it to .gitignore, or give it a name that ends in .env",
		}}
	}
	plan := &Plan{Proposal: p, Source: Source{origin: origin, files: uploaded, checkout: snapshot.ReadCheckout(ctx, dir)}, LocalDir: dir}
	plan.Source.generated = slices.DeleteFunc(slices.Collect(maps.Keys(p.Files)), func(name string) bool { return fileExists(filepath.Join(dir, name)) })
	plan.Source.checkout.Clean = plan.Source.checkout.Clean && len(p.Files) == 0
	return plan, c.prepareSnapshot(ctx, plan)
}

var parentPath = regexp.MustCompile(`(?m)^[^#]*[\s"'\[]\.\.([/:"'\s]|$)`)

// splitComposePath returns the project's directory, and the Compose file in it. A file such as deploy/compose.yaml that refers to
// its parent belongs to the working directory, if one git repository has both. Otherwise a stranger's file could have any
// directory uploaded.
func splitComposePath(ctx context.Context, file string) (dir string, files []string) {
	if filepath.IsLocal(file) && project.FileMayMatch(file, parentPath) {
		outer, _ := worktree.Git(ctx, ".", "rev-parse", "--show-toplevel") // empty outside a repository
		inner, _ := worktree.Git(ctx, filepath.Dir(file), "rev-parse", "--show-toplevel")
		if home, _ := os.UserHomeDir(); outer == inner && outer != "" && outer != home {
			return ".", []string{filepath.Clean(file)}
		}
	}
	return filepath.Dir(file), []string{filepath.Base(file)}
}

// preferRemote switches the source to the directory's remote, if that has the same files. current is the repository of the
// existing module, if any.
func (s *Source) preferRemote(ctx context.Context, client api.Caller, current string) error {
	list, err := api.RepositoryList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	for _, r := range list.Repositories {
		// On the first node, a clone's remote is a path, which the mesh knows under a URL.
		if hasCommit := r.Commit == s.checkout.Commit; hasCommit && (current == "" || current == r.URL) {
			*s = Source{url: r.URL, ref: r.Ref}
			return nil
		}
	}
	watched := slices.IndexFunc(list.Repositories, func(r api.Repository) bool { return isSameRepository(r.URL, s.checkout.Remote) })
	switch {
	case !s.checkout.Pushed || !IsGitURL(s.checkout.Remote) || giturl.Redact(s.checkout.Remote) != s.checkout.Remote:
	case watched < 0, list.Repositories[watched].Commit == "": // the mesh may be unable to read it
		s.url, s.ref = s.checkout.Remote, s.checkout.Ref
	case strings.TrimPrefix(list.Repositories[watched].Ref, "refs/heads/") == s.checkout.Ref:
		*s = Source{url: list.Repositories[watched].URL, ref: list.Repositories[watched].Ref}
	}
	return nil
}

// writeFiles writes the generated files to the user's directory. module.json comes last, because a later launch takes it as
// the sign that all are there.
func (p *Plan) writeFiles() error {
	if p.LocalDir == "" || len(p.Files) == 0 {
		return nil
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(p.Files)), func(name string) bool { return name == project.ModuleFile })
	for _, name := range append(others, project.ModuleFile) {
		if err := files.Write(filepath.Join(p.LocalDir, name), p.Files[name], 0o644, files.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}

func fileExists(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.IsDir()
}
