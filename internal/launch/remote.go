package launch

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/giturl"
	"github.com/mesh-control/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

var errNotRemote = usageError("the address must be that of a repository on a server, such as https://git.example.org/team/shop.git")

// readProject reads the project, and decides how it will run.
func (c *Client) readProject(ctx context.Context, o Options) (*Plan, error) {
	if readsFiles := o.EnvFile != "" || (o.Image+o.Compose == "" && !isGitURL(o.Target)); readsFiles && !c.Local {
		return nil, errNotRemote
	}
	var err error
	if o.EnvFile != "" {
		if o.Variables, err = composefile.ReadEnvFile(o.EnvFile); err != nil {
			return nil, usageError("%v", err)
		}
	}
	if o.Image+o.Compose == "" && !isGitURL(o.Target) {
		return c.planDirectory(ctx, o)
	}
	return c.planRemote(ctx, o)
}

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
func findWatched(ctx context.Context, client api.Caller, url string) (api.Repository, error) {
	if client == nil {
		return api.Repository{}, nil
	}
	list, err := api.RepositoryList.Do(ctx, client, api.None{})
	if i := slices.IndexFunc(list.Repositories, func(r api.Repository) bool { return isSameRepository(r.URL, url) }); i >= 0 {
		return list.Repositories[i], nil
	}
	return api.Repository{}, err
}

// planRemote plans a module for a git URL, an image or a pasted Compose file.
func (c *Client) planRemote(ctx context.Context, o Options) (*Plan, error) {
	if strings.HasPrefix(o.Target, "file:") && !c.Local {
		return nil, errNotRemote
	}
	source := Source{url: o.Target, ref: o.Ref, credential: o.Credential}
	watched, err := findWatched(ctx, c.API, o.Target)
	if err != nil {
		return nil, err
	}
	if watched.URL != "" {
		if o.Ref != "" && o.Ref != watched.Ref {
			return nil, &schema.LaunchError{Usage: true, Option: schema.OptionRef, Message: watched.URL + " is watched at another ref", Hints: []string{
				"to switch it: mesh repo add " + watched.URL + " --ref " + o.Ref, "to run both, add --env NAME to that command",
			}}
		}
		if o.Credential != nil && strings.HasPrefix(watched.URL, "http://") && !strings.HasPrefix(o.Target, "http://") {
			return nil, invalidOption(schema.OptionCredential, "the repository is watched as %s, so the credential would be sent unencrypted", watched.URL)
		}
		source.url, source.ref = watched.URL, watched.Ref
	}
	in := inspection.Request{LaunchOptions: o.LaunchOptions, Repository: source.url, Ref: source.ref, Credential: o.Credential, Image: o.Image, Compose: o.Compose}
	if err := c.addStoredFacts(ctx, &in, watched.URL); err != nil {
		return nil, err
	}
	work, err := c.createWorkDirectory()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	if source.url != "" {
		fmt.Fprintln(c.Log, "reading "+giturl.Redact(source.url))
	}
	inspector := inspect.Inspector{Work: work, Local: c.Local}
	if !c.Local {
		inspector.Limit = 100 << 20
	}
	result := inspector.Inspect(ctx, in)
	if public := slices.DeleteFunc(result.BuildArgs, func(name string) bool { return o.AllowBuildArg == nil || !o.AllowBuildArg(name) }); len(public) > 0 {
		in.Plain = slices.Concat(in.Plain, public)
		result = inspector.Inspect(ctx, in)
	}
	if result.Refusal != nil {
		return nil, result.Refusal
	}
	if _, source.origin = in.Snapshot(); source.origin != "" {
		source.files, err = snapshot.Of(result.Proposal.Snapshot)
	}
	return &Plan{Proposal: result.Proposal, Source: source}, err
}

// addStoredFacts completes a request with what the mesh knows of its source. repository is the watched one, if any.
func (c *Client) addStoredFacts(ctx context.Context, in *inspection.Request, repository string) error {
	if c.API == nil {
		return nil
	}
	if module, origin := in.Snapshot(); origin != "" {
		stored, err := FindSnapshot(ctx, c.API, module)
		if err != nil {
			return err
		}
		if stored.Origin == origin {
			repository = stored.Repository
		}
	} else if in.Credential == nil {
		access, _ := api.RepositoryGitAccess.Do(ctx, c.API, api.None{}) // without it, the server's refusal is reported
		if slices.ContainsFunc(access.Servers, func(server string) bool { return strings.HasPrefix(in.Repository, "https://"+server+"/") }) {
			in.Credential = &access.Credential
		}
	}
	if repository != "" {
		generated, err := api.RepositoryGenerated.Do(ctx, c.API, api.RepositoryRef{URL: repository})
		in.Stored = generated.Files
		return err
	}
	if in.Image == "" {
		return nil
	}
	settings, err := api.ImageInspect.Do(ctx, c.API, api.ImageRef{Name: in.Image})
	in.Ports, in.Volumes = settings.Ports, settings.Volumes
	return err
}

// sharedMemory is the only writable directory in the controller's container. An engine gives it 64 MiB.
const sharedMemory = "/dev/shm"

func (c *Client) createWorkDirectory() (string, error) {
	dir, err := os.MkdirTemp("", "mesh-launch-")
	if err != nil && !c.Local {
		return os.MkdirTemp(sharedMemory, "mesh-launch-")
	}
	return dir, err
}
