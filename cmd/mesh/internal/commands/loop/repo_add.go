package loop

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// repoAddOptions holds the arguments of `mesh repo add`.
type repoAddOptions struct {
	api.RepositoryAddIn
	environment, previews string
	typedName             string
	limit                 int
	grace                 time.Duration
}

func repoAddCommand(a *cli.App) *cobra.Command {
	var o repoAddOptions
	command := &cobra.Command{
		Use:   "add URL [--ref REF] [--env NAME | --previews PATTERN] [--watch DIR] [--state]",
		Short: "Watch a git repository for modules and new commits",
		Long: "Watch a git repository for modules and new commits.\n\n" +
			"Add it again to switch its ref; another spelling of a watched URL is refused. A fetch fails if the\n" +
			"server sends no data for two minutes.\n\n" +
			"An environment's name has up to 32 characters. If its repository is not watched yet, HEAD is added\n" +
			"as production.",
		Example: "  mesh repo add https://git.example.org/shop.git --ref main\n" +
			"  mesh repo add https://git.example.org/shop.git --ref staging --env staging\n" +
			"  mesh repo add https://git.example.org/shop.git --previews 'preview/*'",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.URL = args[0]
			repository, environment, err := o.requests(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if environment.Name == "" {
					return addRepository(ctx, a, client, repository, o.typedName)
				}
				return addEnvironment(ctx, a, client, repository, environment, o.typedName)
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&o.Ref, "ref", "", "branch, tag or full git ref to watch, or a pattern such as 'v1.*' for the highest release tag (default: the remote's HEAD)")
	flags.StringVar(&o.Watch, "watch", "",
		"path of this bare repository on the catalogue's machine; the catalogue watches its files to detect commits immediately")
	flags.BoolVar(&o.Decides, "state", false, "use the repository's mesh.json as the mesh's desired configuration (see 'mesh repo state')")
	flags.StringVar(&o.environment, "env", "", "watch the ref as an additional environment, whose modules are named MODULE-NAME")
	flags.StringVar(&o.previews, "previews", "", "create an environment for each branch that matches this pattern, until the branch is deleted")
	flags.IntVar(&o.limit, "preview-limit", api.DefaultPreviewLimit, "maximum number of previews")
	flags.DurationVar(&o.grace, "preview-grace", api.DefaultPreviewGrace, "time after which a removed preview's data is deleted")
	cli.AddConfirmFlag(command, &o.typedName)
	return command
}

// requests divides the options between the repository and its environment. The latter has no name if none is wanted.
func (o repoAddOptions) requests(given func(flag string) bool) (repository api.RepositoryAddIn, environment api.EnvironmentIn, err error) {
	repository, environment.URL = o.RepositoryAddIn, o.URL
	switch {
	case given("env") && o.environment == "", given("previews") && o.previews == "":
		err = cli.UsageError("--env and --previews need a value")
	case given("env") && (given("previews") || given("watch") || given("state")):
		err = cli.UsageError("--env cannot be combined with --previews, --watch or --state; run one command for each")
	case !given("previews") && (given("preview-limit") || given("preview-grace")):
		err = cli.UsageError("--preview-limit and --preview-grace need --previews")
	case o.environment == api.Previews:
		err = cli.UsageError("the environment name %s is reserved; use --previews PATTERN", api.Previews)
	case given("env"):
		environment.Name, environment.Ref, repository.Ref = o.environment, o.Ref, ""
	case given("previews"):
		environment.Name, environment.Ref = api.Previews, o.previews
	}
	if given("preview-limit") {
		environment.Limit = &o.limit
	}
	if given("preview-grace") {
		environment.Grace = new(int(o.grace.Seconds()))
	}
	return repository, environment, err
}

// addEnvironment adds an environment or preview rule, and prints the result of its first poll.
func addEnvironment(ctx context.Context, a *cli.App, client *apiclient.Client, repository api.RepositoryAddIn, in api.EnvironmentIn, typedName string) error {
	if err := confirmEnvironmentChange(ctx, a, client, in); err != nil {
		return err
	}
	if err := ensureWatched(ctx, a, client, repository); err != nil {
		return err
	}
	if _, err := api.EnvironmentPut.Do(ctx, client, in); err != nil {
		return err
	}
	if _, err := a.Launcher(client).AwaitRefresh(ctx, []api.Repository{{URL: in.URL}}); err != nil {
		return err
	}
	if err := offerTakeovers(ctx, a, client, in.URL, typedName); err != nil {
		return err
	}
	out, err := api.EnvironmentList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	for _, e := range out.Environments {
		if e.URL == in.URL && e.Name == in.Name && e.State == stateRefAmbiguous {
			return ambiguousRefError(e.Message)
		}
	}
	out.Environments = slices.DeleteFunc(out.Environments, func(e api.Environment) bool { return e.URL != in.URL })
	return a.PrintResult(out, func() { views.PrintEnvironments(a, out.Environments) })
}

// stateRefAmbiguous is the state of a repository whose short ref matches a branch and a tag. Unlike others, it needs another request.
const stateRefAmbiguous = "RefAmbiguous"

func ambiguousRefError(message string) error {
	return &cli.ExitError{Code: cli.ExitFailed, Message: stateRefAmbiguous + ": " + message + "; no commit is read until you add it with one of those names"}
}

// ensureWatched adds the repository, unless it is watched and the request sets none of its options.
func ensureWatched(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RepositoryAddIn) error {
	all, err := api.RepositoryList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all.Repositories, func(r api.Repository) bool { return r.URL == in.URL }); i >= 0 {
		if in == (api.RepositoryAddIn{URL: in.URL}) {
			return nil
		}
		watched := all.Repositories[i]
		in.Ref = cmp.Or(in.Ref, watched.Ref)
		in.Watch = cmp.Or(in.Watch, watched.Watch)
		if err := confirmRefChange(ctx, a, watched, in); err != nil {
			return err
		}
	}
	if _, err := api.RepositoryAdd.Do(ctx, client, in); err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "%s is watched, with %s as production\n", in.URL, cmp.Or(in.Ref, "the remote's HEAD"))
	return nil
}

// confirmEnvironmentChange asks before an environment is switched to another ref, or a rule to another pattern.
func confirmEnvironmentChange(ctx context.Context, a *cli.App, client *apiclient.Client, in api.EnvironmentIn) error {
	all, err := api.EnvironmentList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	for _, e := range all.Environments {
		if e.URL != in.URL || e.Name != in.Name || e.Preview || e.Removed || e.Ref == in.Ref {
			continue
		}
		to := cmp.Or(in.Ref, "HEAD")
		fmt.Fprintf(a.Stderr, "this switches %s from %s to %s\n", e.Name, cmp.Or(e.Ref, "HEAD"), to)
		if e.Name == api.Previews {
			fmt.Fprintln(a.Stderr, "previews of branches that no longer match are removed")
		}
		return a.Confirm(ctx, "switch to "+to+"?")
	}
	return nil
}
