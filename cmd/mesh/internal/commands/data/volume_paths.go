package data

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func volumeAddCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "add MODULE[/RESOURCE] PATH...",
		Short: "Add a volume for the files that a container writes at a path",
		Long: "Keep the files that a container writes at a path. The next deploy stops the container and copies them into\n" +
			"a volume. PATH is a directory or a file, and may be beside code: new versions of the code still arrive.\n\n" +
			"The mesh stores the choice, so it also applies to rollbacks and to deploys from other checkouts.",
		Example: "  mesh volume add notes /app/uploads\n  mesh volume add shop/web /app/db.sqlite3 /app/media",
		Args:    cobra.MinimumNArgs(2),
		RunE:    setPathRules(a, api.VolumeAdd),
	}
}

func volumeDiscardCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "discard MODULE[/RESOURCE] PATH...",
		Short: "Allow deploys to delete the files that a container writes at a path",
		Long: "Let deploys delete the files that a container writes at a path, without a question or a restore point.\n" +
			"The path / covers everything outside volumes. If the path was kept, its volume stays until mesh volume rm.",
		Example: "  mesh volume discard shop /app/thumbnails",
		Args:    cobra.MinimumNArgs(2),
		RunE:    setPathRules(a, api.VolumeDiscard),
	}
}

func setPathRules(a *cli.App, method api.Call[api.PathRulesIn, api.PathRulesOut]) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		in := api.PathRulesIn{Paths: args[1:]}
		if in.Module, in.Container, _ = strings.Cut(args[0], "/"); in.Module == "" {
			return cli.UsageError("%q is not a module; name the module before the paths", args[0])
		}
		return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			if method == api.VolumeDiscard {
				question := fmt.Sprintf("let deploys delete what %s writes at %s, without a restore point?", args[0], strings.Join(in.Paths, ", "))
				if err := cli.ConfirmOnTerminal(ctx, a, question); err != nil {
					return err
				}
			}
			return cli.PrintCall(ctx, a, client, method, in, func(out api.PathRulesOut) {
				views.PrintPathRules(a, "", in.Module, out.Rules)
				fmt.Fprintf(a.Stdout, "this applies from the next deploy; to apply it now: %s\n", hint.Apply(in.Module))
				if len(out.Unshared) > 0 {
					fmt.Fprintf(a.Stderr, "warning: these files stay in one container, and do not reach %s\n", strings.Join(out.Unshared, ", "))
					fmt.Fprintln(a.Stderr, `hint: to share a directory between processes, add a volume to their "mounts" in module.json instead`)
				}
			})
		})
	}
}
