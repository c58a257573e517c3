package fleet

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func exportCommand(a *cli.App) *cobra.Command {
	var file string
	command := &cobra.Command{
		Use:   "export [-o FILE]",
		Short: "Export the mesh's configuration as a mesh.json document",
		Long: "Export repositories, node labels, assignments, placements, config, access and policies as one document,\n" +
			"suitable for git. It contains no derived state, and secrets only by name. Apply it with 'mesh apply'.",
		Example: "  mesh export -o mesh.json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.StateExportAll.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				for _, kind := range slices.Sorted(maps.Keys(out.Omitted)) {
					fmt.Fprintf(a.Stderr, "warning: %s entries are left out: they need the permission %s\n", kind, out.Omitted[kind])
				}
				if file == "" || file == "-" {
					_, err = a.Stdout.Write(out.Document)
					return err
				}
				if err := os.WriteFile(file, out.Document, 0o644); err != nil { //nolint:gosec // the file is meant for git and contains no secrets
					return fmt.Errorf("write the exported configuration to %s: %w", file, err)
				}
				return nil
			})
		},
	}
	command.Flags().StringVarP(&file, "output", "o", "", "file to write the mesh.json document to (default: standard output)")
	return command
}

func applyCommand(a *cli.App) *cobra.Command {
	var file string
	var prune, dryRun, exitCode, behind, relocate bool
	command := &cobra.Command{
		Use:   "apply -f FILE | --behind [--dry-run] [--prune]",
		Short: "Apply the configuration in a mesh.json file to the mesh; nodes change at the next push",
		Long: "Update the mesh's configuration to match a document in the format of 'mesh export'. The changes\n" +
			"are shown first and then applied atomically. Nodes change at the next push.\n\n" +
			"Entries are removed only with --prune, and only if this file has stated them before; -y alone removes\n" +
			"nothing. If the document omits a whole section, such as \"assignments\", that part of the\n" +
			"configuration is left unchanged.\n\n" +
			"If a value in one of the document's SOPS files has changed, the command runs your sops on that file.\n\n" + cli.ExitHelp,
		Example: "  mesh apply -f mesh.json --dry-run\n  mesh apply --behind --prune",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			in := api.StateIn{File: file, Behind: behind, Prune: prune, RelocateStateful: relocate}
			if (file == "") != behind {
				return cli.UsageError("specify what to apply: -f FILE, -f - for standard input, or --behind")
			}
			if !behind {
				if err := readMeshJSON(cmd.Context(), a, &in); err != nil {
					return err
				}
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if behind {
					unread, err := a.PollRepositories(ctx, client, a.Stderr)
					if err != nil {
						return err
					}
					views.PrintUnreadRepositories(a, unread)
				}
				plan, err := api.StatePlan.Do(ctx, client, in)
				if err != nil {
					return err
				}
				if !dryRun {
					return confirmAndApplyMeshJSON(ctx, a, client, in, plan)
				}
				plan.Encrypted = nil
				if err := a.PrintResult(plan, func() { meshjson.PrintMeshJSONChanges(a, plan, prune) }); err != nil {
					return err
				}
				if err := reportMissingReferences(a, plan); err != nil {
					return err
				}
				if exitCode && len(plan.Changes)+len(plan.Waiting) > 0 {
					return cli.SilentExit(cli.ExitBehind)
				}
				return nil
			})
		},
	}
	cmdline.AddRelocateFlag(command, &relocate)
	flags := command.Flags()
	flags.StringVarP(&file, "file", "f", "", "mesh.json file to apply; use - for standard input")
	flags.BoolVar(&behind, "behind", false, "apply the mesh.json from the mesh's configuration repository (see 'mesh repo state') instead of a local file")
	flags.BoolVar(&prune, "prune", false, "also remove the entries, such as assignments and environments, that were deleted from the lists of the mesh.json")
	flags.BoolVar(&dryRun, "dry-run", false, "show the changes without applying them")
	flags.BoolVar(&exitCode, "exit-code", false, "with --dry-run, exit with code 3 if the mesh's configuration differs from the mesh.json")
	return command
}

// confirmAndApplyMeshJSON prints the changes that a mesh.json would make, asks for confirmation and applies
// exactly those changes.
func confirmAndApplyMeshJSON(ctx context.Context, a *cli.App, client *apiclient.Client, in api.StateIn, plan api.StateOut) error {
	if a.Output != "json" {
		meshjson.PrintMeshJSONChanges(a, plan, in.Prune)
	}
	if err := reportMissingReferences(a, plan); err != nil {
		return err
	}
	added, changed, removed := meshjson.CountMeshJSONChanges(plan)
	if !in.Prune {
		removed = 0
	}
	if added+changed+removed == 0 {
		if plan.Unrecorded {
			return cli.PrintCall(ctx, a, client, api.StateApply, api.StateApplyIn{StateIn: in, Hash: plan.Hash}, func(api.StateOut) {})
		}
		return a.PrintResult(plan, func() {})
	}
	values, err := meshjson.DecryptNeededValues(ctx, plan) // its errors precede the question
	if err != nil {
		return err
	}
	if err := a.Confirm(ctx, meshjson.ApplyQuestion(plan, in.Prune)); err != nil {
		return err
	}
	done, err := api.StateApply.Do(ctx, client, api.StateApplyIn{StateIn: in, Hash: plan.Hash, Values: values})
	if err != nil {
		return err
	}
	return a.PrintResult(done, func() {
		fmt.Fprintf(a.Stdout, "applied: %d added, %d changed, %d removed; mesh plan shows what a push would change\n", added, changed, removed)
	})
}

// reportMissingReferences prints each unknown node, module or manifest that a mesh.json refers to. It returns
// an error if there are any.
func reportMissingReferences(a *cli.App, plan api.StateOut) error {
	if len(plan.Missing) == 0 {
		return nil
	}
	for _, m := range plan.Missing {
		fmt.Fprintf(a.Stderr, "%s: %s\n", m.Message, m.Remedy)
	}
	return &cli.ExitError{Code: cli.ExitBlocked, Message: "the document references unknown nodes, modules, manifests or passwords; nothing was changed"}
}
