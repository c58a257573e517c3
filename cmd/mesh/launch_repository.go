package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// isGitURL reports whether an argument names a repository on a server.
func isGitURL(arg string) bool {
	u, err := giturl.Parse(arg)
	_, local := u.Local()
	return (err == nil && !local) || strings.Contains(arg, "://")
}

func isSameRepository(a, b string) bool {
	first, err := giturl.Parse(a)
	second, otherErr := giturl.Parse(b)
	return err == nil && otherErr == nil && first.Key() == second.Key()
}

// findWatched returns the watched repository that a URL names, in any spelling, or the zero value.
func findWatched(ctx context.Context, client *apiclient.Client, url string) (api.Repository, error) {
	if client == nil {
		return api.Repository{}, nil
	}
	list, err := api.RepositoryList.Do(ctx, client, api.None{})
	if i := slices.IndexFunc(list.Repositories, func(r api.Repository) bool { return isSameRepository(r.URL, url) }); i >= 0 {
		return list.Repositories[i], nil
	}
	return api.Repository{}, err
}

// planRepository plans a module that follows a git URL. o.dir is an empty directory.
func (a *app) planRepository(ctx context.Context, client *apiclient.Client, o launchOptions) (*launchPlan, error) {
	parsed, err := giturl.Parse(o.target)
	if err != nil {
		return nil, usageError("%v", err)
	}
	source := moduleSource{url: o.target, ref: o.ref}
	watched, err := findWatched(ctx, client, o.target)
	if err != nil {
		return nil, err
	}
	if watched.URL != "" {
		if o.ref != "" && o.ref != watched.Ref {
			return nil, &exitError{code: exitUsage, message: watched.URL + " is watched at another ref", hints: []string{
				"to switch it: mesh repo add " + watched.URL + " --ref " + o.ref, "to run both, add --env NAME to that command",
			}}
		}
		source.url, source.ref = watched.URL, watched.Ref
	}
	fmt.Fprintln(a.stderr, "reading "+giturl.Redact(source.url))
	root := filepath.Join(o.dir, "project")
	if err := fetchFiles(ctx, client, source, o.dir, root); err != nil {
		return nil, err
	}
	var committed bool
	if o.dir, committed, err = chooseModuleDirectory(root, o.name); err != nil {
		return nil, err
	}
	kept := map[string][]byte{}
	if !committed && watched.URL != "" {
		if kept, err = restoreGeneratedFiles(ctx, client, watched.URL, root); err != nil {
			return nil, err
		}
	}
	p, err := a.propose(ctx, o, strings.TrimSuffix(path.Base(parsed.Path), ".git"))
	if err != nil {
		return nil, err
	}
	if committed && len(p.files) > 0 {
		return nil, usageError("--port, --host and --with cannot change the repository's own module.json; commit the change instead")
	}
	maps.Copy(kept, p.files)
	p.files = kept
	return &launchPlan{proposal: p, source: source}, nil
}

// fetchFiles writes the files of a repository's commit to root, using work for downloads. It needs git only for a private
// repository, whose credential is the user's.
func fetchFiles(ctx context.Context, client *apiclient.Client, source moduleSource, work, root string) error {
	request := clone.Request{Repository: source.url, Ref: source.ref, Directory: work}
	if client != nil {
		access, _ := api.RepositoryGitAccess.Do(ctx, client, api.None{}) // without it, the server's refusal is reported
		if slices.ContainsFunc(access.Servers, func(server string) bool { return strings.HasPrefix(source.url, "https://"+server+"/") }) {
			request.Credential = &access.Credential
		}
	}
	commit, err := clone.Get(ctx, request)
	if err != nil {
		args := []string{"clone", "--quiet", "--depth=1", "--recurse-submodules"}
		if source.ref != "" {
			args = append(args, "--branch="+source.ref)
		}
		git := exec.CommandContext(ctx, "git", append(args, "--", source.url, root)...)
		if git.Env = append(os.Environ(), "GIT_TERMINAL_PROMPT=0"); git.Run() == nil {
			return nil
		}
		return &exitError{code: exitFailed, message: err.Error(), hints: []string{"check the URL, or clone it yourself and run mesh launch in the clone"}}
	}
	defer commit.Close()
	entries, err := commit.Entries("")
	if err != nil {
		return err
	}
	// A link could lead out of the copy, and is not needed to tell what the project is.
	entries = slices.DeleteFunc(entries, func(e archive.Entry) bool { return e.Kind == archive.Link })
	reader, writer := io.Pipe()
	defer reader.Close()
	go func() { writer.CloseWithError(archive.PackContext(writer, entries)) }()
	return archive.Unpack(reader, root, clone.DefaultLimit, 0)
}

// chooseModuleDirectory returns the directory of the repository's module, or root if the repository has none.
func chooseModuleDirectory(root, name string) (dir string, committed bool, _ error) {
	dirs := map[string]string{} // by module
	err := filepath.WalkDir(root, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != moduleFile {
			return err
		}
		text, _ := plan.ReadFile(file) // other programs use this file name too
		if module, err := schema.ParseModule(file, text); err == nil {
			dirs[module.Name] = filepath.Dir(file)
		}
		return nil
	})
	names := slices.Sorted(maps.Keys(dirs))
	switch {
	case dirs[name] != "":
		return dirs[name], true, err
	case fileExists(filepath.Join(root, moduleFile)):
		return root, true, err
	case len(names) == 0:
		return root, false, err
	case len(names) == 1 && name == "":
		return dirs[names[0]], true, err
	}
	return "", false, usageError("choose one of the repository's modules with --name: %s", strings.Join(names, ", "))
}

// restoreGeneratedFiles writes the files that the mesh keeps for a repository to dir, and returns them.
func restoreGeneratedFiles(ctx context.Context, client *apiclient.Client, url, dir string) (map[string][]byte, error) {
	stored, err := api.RepositoryGenerated.Do(ctx, client, api.RepositoryRef{URL: url})
	files := map[string][]byte{}
	for name, content := range stored.Files {
		if file := filepath.Join(dir, filepath.Base(name)); err == nil && !fileExists(file) {
			files[name] = []byte(content)
			err = writeNewFile(file, files[name], "")
		}
	}
	return files, err
}
