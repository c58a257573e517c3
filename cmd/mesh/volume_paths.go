package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

func (a *app) volumeAddCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "add MODULE[/RESOURCE] PATH...",
		Short: "Add a volume for the files that a container writes at a path",
		Long: "Keep the files that a container writes at a path. The next deploy stops the container and copies them into\n" +
			"a volume. PATH is a directory or a file, and may be beside code: new versions of the code still arrive.\n\n" +
			"The mesh stores the choice, so it also applies to rollbacks and to deploys from other checkouts.",
		Example: "  mesh volume add notes /app/uploads\n  mesh volume add shop/web /app/db.sqlite3 /app/media",
		Args:    cobra.MinimumNArgs(2),
		RunE:    a.setPathRules(api.VolumeAdd),
	}
}

func (a *app) volumeDiscardCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "discard MODULE[/RESOURCE] PATH...",
		Short: "Allow deploys to delete the files that a container writes at a path",
		Long: "Let deploys delete the files that a container writes at a path, without a question or a restore point.\n" +
			"The path / covers everything outside volumes. If the path was kept, its volume stays until mesh volume rm.",
		Example: "  mesh volume discard shop /app/thumbnails",
		Args:    cobra.MinimumNArgs(2),
		RunE:    a.setPathRules(api.VolumeDiscard),
	}
}

func (a *app) setPathRules(method api.Call[api.PathRulesIn, api.PathRulesOut]) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		in := api.PathRulesIn{Paths: args[1:]}
		if in.Module, in.Container, _ = strings.Cut(args[0], "/"); in.Module == "" {
			return usageError("%q is not a module; name the module before the paths", args[0])
		}
		return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			if method == api.VolumeDiscard {
				question := fmt.Sprintf("let deploys delete what %s writes at %s, without a restore point?", args[0], strings.Join(in.Paths, ", "))
				if err := confirmOnTerminal(ctx, a, question); err != nil {
					return err
				}
			}
			return printCall(ctx, a, client, method, in, func(out api.PathRulesOut) {
				a.printPathRules("", in.Module, out.Rules)
				fmt.Fprintf(a.stdout, "this applies from the next deploy; to apply it now: %s\n", hint.Apply(in.Module))
				if len(out.Unshared) > 0 {
					fmt.Fprintf(a.stderr, "warning: these files stay in one container, and do not reach %s\n", strings.Join(out.Unshared, ", "))
					fmt.Fprintln(a.stderr, `hint: to share a directory between processes, add a volume to their "mounts" in module.json instead`)
				}
			})
		})
	}
}

func (a *app) printPathRules(indent, module string, rules []api.PathRule) {
	for _, rule := range rules {
		verb := "discards"
		if rule.Pending {
			verb = "needs a deploy to keep"
		} else if rule.Keep {
			verb = "keeps"
		}
		fmt.Fprintf(a.stdout, "%s%s/%s %s %s\n", indent, module, rule.Container, verb, rule.Path)
	}
}

// writtenDataError is a refusal, because the release has changed nothing.
func writtenDataError(release api.Release) error {
	lines := compose.DescribeWritten(release.Written)
	count := len(release.Written)
	if len(lines) > count+2 { // an error prints only two hints
		count = len(lines)
		lines = append(lines, "run one of these commands for each path, and deploy again")
	}
	return &exitError{
		code: exitBlocked, hints: lines[count:],
		message: release.Module + " was not deployed, because that would delete data outside its volumes:\n  " + strings.Join(lines[:count], "\n  "),
	}
}

func (a *app) printWrittenPaths(paths []api.WrittenPath) {
	if len(paths) == 0 {
		return
	}
	heading := "  data outside volumes:"
	if slices.ContainsFunc(paths, func(p api.WrittenPath) bool { return !p.Storable && !p.Startup }) {
		heading = "  data outside volumes, which no backup has:"
	}
	fmt.Fprintln(a.stdout, heading+"\n    "+strings.Join(compose.DescribeWritten(paths), "\n    "))
}
