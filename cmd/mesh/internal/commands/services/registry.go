package services

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func registryCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "registry", Short: "Manage the mesh's registry, imported images and access to external registries"}
	command.AddCommand(registryIssueCommand(a), registryListCommand(a), registryCopyCommand(a), registryMoveCommand(a), registryRetainCommand(a),
		registryLoginCommand(a), registryLogoutCommand(a), registryMirrorCommand(a), registryHostsCommand(a),
		registryImportCommand(a), registryMappingsCommand(a), registryUnmapCommand(a),
		registryTrustCommand(a), registryUntrustCommand(a), registrySignersCommand(a))
	return command
}

func registryIssueCommand(a *cli.App) *cobra.Command {
	in := api.NodeRef{}
	command := &cobra.Command{
		Use:     "issue --node NODE",
		Short:   "Create the TLS certificate and keys that a node needs to run the registry module",
		Example: "  mesh registry issue --node n2",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RegistryIssue, in, func(out api.Registry) {
				fmt.Fprintf(a.Stdout, "issued credentials for %s, which will listen at %s\n", out.Name, out.URL)
			})
		},
	}
	cmdline.AddRequiredNodeFlag(command, &in.Node)
	return command
}

func registryListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Short:   "List the mesh's registries, the nodes that pull from each, and the progress of copies between registries",
		Example: "  mesh registry ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RegistryList, api.None{}, func(out api.RegistryListOut) {
				rows := make([][]string, 0, len(out.Registries))
				for _, r := range out.Registries {
					use := "-"
					if r.InUse {
						use = "in use"
					}
					rows = append(rows, []string{r.Name, r.URL, use, cli.OrDash(strings.Join(r.Told, ", ")), describeCopyStatus(r)})
				}
				cli.PrintTable(a.Stdout, "no registry", []string{"REGISTRY", "ADDRESS", "USE", "NODES FETCHING", "COPY"}, rows)
			})
		},
	}
}

// describeCopyStatus summarizes the progress of copying artifacts from the previous registry into r.
//
// After `mesh registry move --lost`, there is no previous registry to copy from. That case is recorded as
// r.Copy.From == r.Name.
func describeCopyStatus(r api.Registry) string {
	c := r.Copy
	switch {
	case c == nil:
		return "-"
	case c.From == r.Name && c.State == api.CopyDone:
		return "adopted without copying, " + cli.TimeAgo(c.Completed)
	case c.From == r.Name && c.Total == 0:
		return "listing its contents"
	case c.State == api.CopyDone:
		return fmt.Sprintf("all of %s, %s", c.From, cli.TimeAgo(c.Completed))
	case c.State == api.CopyWaiting:
		return "waiting: " + cli.FirstLine(c.Message)
	case c.Total == 0:
		return "listing the contents of " + c.From
	}
	return fmt.Sprintf("%d of %d manifests of %s, %s sent", c.Done, c.Total, c.From, cli.FormatBytes(c.Bytes))
}

const targetRegistryHelp = "Set --to to the node that runs the target registry, or to \"foundation\" for the registry that\nmesh-genesis installed."

func registryCopyCommand(a *cli.App) *cobra.Command {
	in := api.RegistryCopyIn{}
	command := &cobra.Command{
		Use:   "copy --to NODE",
		Short: "Copy the active registry's contents to another registry, as a backup",
		Long: "Copy the active registry's contents to another registry without switching to it. Content that\n" +
			"the target already has is skipped.\n\n" + targetRegistryHelp,
		Example: "  mesh registry copy --to n2",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return copyRegistry(ctx, a, client, in) })
		},
	}
	addTargetRegistryFlag(command, &in.To)
	return command
}

func registryMoveCommand(a *cli.App) *cobra.Command {
	in := api.RegistryCopyIn{Use: true}
	command := &cobra.Command{
		Use:   "move --to NODE [--lost]",
		Short: "Copy the active registry's contents to another registry and switch to it",
		Long: "Copy the active registry's contents to another registry and switch to it. Nodes switch at their\n" +
			"next push, so keep the old registry running until then.\n\n" + targetRegistryHelp,
		Example: "  mesh registry move --to n2",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if in.Lost {
					if err := a.Confirm(ctx, "switch to the registry on "+in.To+", abandoning content that only the lost registry had?"); err != nil {
						return err
					}
				}
				return copyRegistry(ctx, a, client, in)
			})
		},
	}
	addTargetRegistryFlag(command, &in.To)
	command.Flags().BoolVar(&in.Lost, "lost", false, "switch to the target registry without copying; use this when the active registry's data is lost")
	return command
}

func addTargetRegistryFlag(command *cobra.Command, to *string) {
	command.Flags().StringVar(to, "to", "",
		"node that runs the target registry, or \"foundation\" for the registry that mesh-genesis installed (required)")
	command.Args = func(cmd *cobra.Command, args []string) error {
		if *to == "" {
			return errors.New("--to is required: name the node that runs the target registry, or \"foundation\"")
		}
		return cobra.NoArgs(cmd, args)
	}
}

func copyRegistry(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RegistryCopyIn) error {
	target, err := api.RegistryCopyStart.Do(ctx, client, in)
	if err != nil {
		return err
	}
	finished, err := watchRegistryCopy(ctx, a, client, target)
	if errors.Is(err, context.DeadlineExceeded) {
		return &cli.ExitError{
			Code: cli.ExitTimeout, Message: "timed out; the copy to " + target.Name + " continues in the background",
			Hints: []string{"mesh registry ls shows its progress"},
		}
	}
	if err != nil {
		return err
	}
	err = a.PrintResult(finished, func() {
		if in.Use {
			fmt.Fprintf(a.Stdout, "the mesh uses %s; mesh push --behind updates every node\n", finished.Name)
		} else {
			fmt.Fprintf(a.Stdout, "%s has everything that %s has\n", finished.Name, finished.Copy.From)
		}
	})
	if err != nil || len(finished.Copy.Missing) == 0 {
		return err
	}
	for _, missing := range finished.Copy.Missing {
		fmt.Fprintln(a.Stderr, "  missing: "+missing)
	}
	return &cli.ExitError{
		Code: cli.ExitPartly, Message: cli.Pluralize(len(finished.Copy.Missing), "item") + " missing from the registry",
		Hints: []string{"mesh build MODULE rebuilds a module's artifacts"},
	}
}

// watchRegistryCopy prints a copy's progress until it finishes.
func watchRegistryCopy(ctx context.Context, a *cli.App, client *apiclient.Client, target api.Registry) (api.Registry, error) {
	lastLine := ""
	for {
		var out api.RegistryListOut
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
			out, err = api.RegistryList.Do(ctx, client, api.None{})
			return err
		})
		if err != nil {
			return target, err
		}
		found := false
		for _, r := range out.Registries {
			if r.Name != target.Name || r.Copy == nil {
				continue
			}
			found = true
			if r.Copy.State == api.CopyDone {
				return r, nil
			}
			if line := describeCopyStatus(r); line != lastLine {
				lastLine = line
				fmt.Fprintf(a.Stderr, "  %s: %s\n", r.Name, line)
			}
		}
		if !found {
			return target, fmt.Errorf("target registry %s was removed during the copy", target.Name)
		}
		if !backoff.Sleep(ctx, time.Second) {
			return target, ctx.Err()
		}
	}
}
