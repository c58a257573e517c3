package loop

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func repoCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "repo", Short: "Manage the git repositories that the catalogue watches"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List repositories and their state",
		Example: "  mesh repo ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RepositoryList, api.None{}, func(out api.RepositoryListOut) {
				views.PrintRepositories(a, out.Repositories)
				views.PrintWebhookCounts(a, "\nwebhooks that match no watched repository:", out.Notices)
			})
		},
	}
	show := &cobra.Command{
		Use:   "show URL",
		Short: "Show a repository and its modules",
		Long: "Show a repository and its modules.\n\n" +
			"Incoming webhooks are counted by outcome. 'mesh repo ls' shows those that matched no repository.\n\n" +
			"    bad-signature  the secrets differ; run 'mesh repo hook URL --rotate' and enter the new one\n" +
			"    unsigned       the git server has no secret for the webhook\n" +
			"    unmatched      the repository is not watched, has no secret, or has another URL in the payload\n" +
			"    sealed-away    the catalogue's key changed, so it cannot decrypt the secret; rotate it\n" +
			"    ignored        the events are not pushes\n" +
			"    too-large      the payload exceeds 4 MiB; the next poll finds the commit",
		Example: "  mesh repo show https://git.example.org/shop.git",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return showRepository(a, cmd, args[0]) },
	}
	remove := &cobra.Command{
		Use:     "rm URL",
		Short:   "Stop watching a repository; deployed modules keep running",
		Example: "  mesh repo rm https://git.example.org/shop.git",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if err := a.Confirm(ctx, "stop watching "+args[0]+"?"); err != nil {
					return err
				}
				if _, err := api.RepositoryRemove.Do(ctx, client, api.RepositoryRef{URL: args[0]}); err != nil {
					return err
				}
				return a.PrintDone("%s is no longer watched", args[0])
			})
		},
	}
	command.AddCommand(repoAddCommand(a), list, show, remove, repoRefreshCommand(a), repoCredentialCommand(a), repoSecretCommand(a),
		repoGitCommand(a), repoAutoCommand(a), repoHookCommand(a), repoStateCommand(a), repoSuspendCommand(a, true), repoSuspendCommand(a, false))
	return command
}

// addRepository adds a repository to the catalogue and prints the result of its first poll.
func addRepository(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RepositoryAddIn, typedName string) error {
	watched, err := findWatched(ctx, a, client, in.URL)
	if err != nil {
		return err
	}
	if watched != nil {
		if typedName != "" { // a request that only confirms a takeover must not switch the repository to HEAD
			in.Ref = cmp.Or(in.Ref, watched.Ref)
			in.Watch = cmp.Or(in.Watch, watched.Watch)
		}
		if err := confirmRefChange(ctx, a, *watched, in); err != nil {
			return err
		}
	}
	added, err := api.RepositoryAdd.Do(ctx, client, in)
	if err != nil {
		return err
	}
	if now, err := a.Launcher(client).AwaitRefresh(ctx, []api.Repository{added}); err == nil && len(now) == 1 {
		added = now[0]
	}
	if err := offerTakeovers(ctx, a, client, added.URL, typedName); err != nil {
		return err
	}
	if added.State == stateRefAmbiguous {
		return ambiguousRefError(added.Message)
	}
	return a.PrintResult(added, func() {
		switch {
		case added.Commit != "" && added.State == "ok":
			fmt.Fprintf(a.Stdout, "%s is watched: %s at commit %s\n", added.URL, cli.Pluralize(added.Modules, "module"), cli.ShortID(added.Commit))
			hintAtMissingModules(a, added)
		case added.Message != "":
			fmt.Fprintf(a.Stdout, "%s is watched, but could not be read yet\n", added.URL)
			fmt.Fprintf(a.Stderr, "%s: %s\n", added.State, cli.ShortHashes(launch.RepositoryMessage(added)))
			if added.Remedy != "" {
				fmt.Fprintln(a.Stderr, "hint: "+added.Remedy)
			}
		default:
			fmt.Fprintf(a.Stdout, "%s is watched; mesh repo ls shows its state\n", added.URL)
		}
	})
}

func hintAtMissingModules(a *cli.App, r api.Repository) {
	if r.State == "ok" && r.Modules == 0 {
		fmt.Fprintln(a.Stderr, "hint: a module is a directory with a module.json; the catalogue does not read submodules, so add their repositories")
	}
}

// findWatched returns nil if the repository is not watched, or if the operator may not see that.
func findWatched(ctx context.Context, a *cli.App, client *apiclient.Client, url string) (*api.Repository, error) {
	watched, err := launch.FindRepository(ctx, client, url)
	switch {
	case api.HasCode(err, api.CodeNotFound):
		return nil, nil
	case api.HasCode(err, api.CodeForbidden):
		fmt.Fprintf(a.Stderr, "warning: you lack permission to list repositories; if %s is already watched, this replaces its ref\n", url)
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &watched, nil
}

// confirmRefChange asks before a watched repository is switched to another ref.
func confirmRefChange(ctx context.Context, a *cli.App, watched api.Repository, in api.RepositoryAddIn) error {
	if watched.Ref == in.Ref {
		return nil
	}
	const head = "the remote's HEAD"
	from, to := cmp.Or(watched.Ref, head), cmp.Or(in.Ref, head)
	fmt.Fprintf(a.Stderr, "%s is already watched; this switches it from %s to %s\n", in.URL, from, to)
	fmt.Fprintf(a.Stderr, "its %s will be built from %s; nodes change at the next push after that\n", cli.Pluralize(watched.Modules, "module"), to)
	fmt.Fprintln(a.Stderr, "hint: to run both, add --env NAME")
	return a.Confirm(ctx, "switch to "+to+"?")
}

// RepoShowOutput is the JSON output of `mesh repo show`.
type RepoShowOutput struct {
	Repository api.Repository     `json:"repository"`
	Modules    []api.ModuleStatus `json:"modules"`
}

func showRepository(a *cli.App, cmd *cobra.Command, url string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		repository, err := launch.FindRepository(ctx, client, url)
		if err != nil {
			return err
		}
		modules, err := api.ModuleList.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		from := slices.DeleteFunc(modules.Modules, func(m api.ModuleStatus) bool { return m.Repository != url })
		return a.PrintResult(RepoShowOutput{repository, from}, func() {
			views.PrintRepositories(a, []api.Repository{repository})
			if repository.Credential != nil {
				fmt.Fprintf(a.Stdout, "credential: %s, set %s\n", repository.Credential.Kind, cli.TimeAgo(repository.Credential.Given))
			}
			if repository.Auto != "" {
				fmt.Fprintln(a.Stdout, "new commits are "+autoEffects[repository.Auto])
			}
			if hook := repository.Hook; hook != nil {
				fmt.Fprintf(a.Stdout, "has a webhook, created %s\n", cli.TimeAgo(hook.Given))
				views.PrintWebhookCounts(a, "", hook.Notices)
			}
			if repository.Remedy != "" {
				fmt.Fprintln(a.Stderr, "hint: "+repository.Remedy)
			}
			hintAtMissingModules(a, repository)
			fmt.Fprintln(a.Stdout)
			rows := [][]string{}
			for _, m := range from {
				rows = append(rows, []string{m.Module, cli.OrDash(m.Path), m.State, cli.ShortID(m.Tree), views.SourceNote(m)})
			}
			cli.PrintTable(a.Stdout, "no modules", []string{"MODULE", "PATH", "STATE", "TREE", "NOTE"}, rows)
		})
	})
}
