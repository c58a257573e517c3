package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) repoCommand() *cobra.Command {
	command := &cobra.Command{Use: "repo", Short: "The repositories the catalogue watches"}
	in := api.RepositoryAddIn{}
	add := &cobra.Command{
		Use: "add URL [--ref REF] [--watch DIR] [--state]", Short: "Watch a repository", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.URL = args[0]
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.watchRepository(ctx, client, in) })
		},
	}
	add.Flags().StringVar(&in.Ref, "ref", "", "branch, tag or full ref (default the remote's HEAD)")
	add.Flags().StringVar(&in.Watch, "watch", "", "the bare repository's directory on the catalogue's machine, to see commits at once")
	add.Flags().BoolVar(&in.Decides, "state", false, "let its mesh.json say what the mesh should be, as mesh repo state does")
	list := &cobra.Command{
		Use: "ls", Short: "Every repository and its state", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.RepositoryList, api.None{}, func(out api.RepositoryListOut) {
				a.printRepositories(out.Repositories)
				a.printNotices("\nof no watched repository:", out.Notices)
			})
		},
	}
	show := &cobra.Command{
		Use: "show URL", Short: "A repository and its modules", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return a.showRepository(cmd, args[0]) },
	}
	remove := &cobra.Command{
		Use: "rm URL", Short: "Stop watching; nothing is removed from any node", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if err := a.confirm(ctx, "stop watching "+args[0]+"?"); err != nil {
					return err
				}
				if _, err := api.RepositoryRemove.Do(ctx, client, api.RepositoryRef{URL: args[0]}); err != nil {
					return err
				}
				return a.did("%s is no longer watched", args[0])
			})
		},
	}
	command.AddCommand(add, list, show, remove, a.repoRefreshCommand(), a.repoCredentialCommand(), a.repoSecretCommand(), a.repoHookCommand(), a.repoStateCommand(), a.repoSuspendCommand(true), a.repoSuspendCommand(false))
	return command
}

// watchRepository adds a repository and says what the catalogue finds there.
func (a *app) watchRepository(ctx context.Context, client *apiclient.Client, in api.RepositoryAddIn) error {
	if err := a.confirmRefChange(ctx, client, in); err != nil {
		return err
	}
	added, err := api.RepositoryAdd.Do(ctx, client, in)
	if err != nil {
		return err
	}
	if now, err := a.awaitLook(ctx, client, []api.Repository{added}); err == nil && len(now) == 1 {
		added = now[0]
	}
	return a.show(added, func() {
		switch {
		case added.Commit != "" && added.State == "ok":
			fmt.Fprintf(a.stdout, "%s is watched: %s at commit %s\n", added.URL, count(added.Modules, "module"), short(added.Commit))
		case added.Message != "":
			fmt.Fprintf(a.stdout, "%s is watched, and could not be read yet\n", added.URL)
			fmt.Fprintf(a.stderr, "%s: %s\n", added.State, saidOf(added))
			if added.Remedy != "" {
				fmt.Fprintln(a.stderr, "hint: "+added.Remedy)
			}
		default:
			fmt.Fprintf(a.stdout, "%s is watched; mesh repo ls shows what is read\n", added.URL)
		}
	})
}

// confirmRefChange asks before a watched repository is switched to another ref.
func (a *app) confirmRefChange(ctx context.Context, client *apiclient.Client, in api.RepositoryAddIn) error {
	watched, err := findRepository(ctx, client, in.URL)
	var problem *api.Error
	switch {
	case errors.As(err, &problem) && problem.Code == api.CodeNotFound:
		return nil
	case problem != nil && problem.Code == api.CodeForbidden:
		fmt.Fprintf(a.stderr, "warning: you may not list repositories; if %s is already watched, this replaces its ref\n", in.URL)
		return nil
	case err != nil || watched.Ref == in.Ref:
		return err
	}
	const head = "the remote's HEAD"
	from, to := cmp.Or(watched.Ref, head), cmp.Or(in.Ref, head)
	fmt.Fprintf(a.stderr, "%s is already watched; this switches it from %s to %s\n", in.URL, from, to)
	fmt.Fprintf(a.stderr, "its %s will be built from %s; nodes change at the next push after that\n", count(watched.Modules, "module"), to)
	return a.confirm(ctx, "switch to "+to+"?")
}

// repositoryShown is what repo show prints as JSON.
type repositoryShown struct {
	Repository api.Repository     `json:"repository"`
	Modules    []api.ModuleStatus `json:"modules"`
}

func (a *app) showRepository(cmd *cobra.Command, url string) error {
	return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
		repository, err := findRepository(ctx, client, url)
		if err != nil {
			return err
		}
		modules, err := api.ModuleList.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		from := slices.DeleteFunc(modules.Modules, func(m api.ModuleStatus) bool { return m.Repository != url })
		return a.show(repositoryShown{repository, from}, func() {
			a.printRepositories([]api.Repository{repository})
			if repository.Credential != nil {
				fmt.Fprintf(a.stdout, "read with a %s given %s\n", repository.Credential.Kind, ago(repository.Credential.Given))
			}
			if hook := repository.Hook; hook != nil {
				fmt.Fprintf(a.stdout, "has a webhook, made %s\n", ago(hook.Given))
				a.printNotices("", hook.Notices)
			}
			if repository.Remedy != "" {
				fmt.Fprintln(a.stderr, "hint: "+repository.Remedy)
			}
			fmt.Fprintln(a.stdout)
			rows := [][]string{}
			for _, m := range from {
				state, note := moduleState(m, nil)
				rows = append(rows, []string{m.Module, orDash(m.Path), state, short(m.Tree), note})
			}
			table(a.stdout, "no modules", []string{"MODULE", "PATH", "STATE", "TREE", "NOTE"}, rows)
		})
	})
}
