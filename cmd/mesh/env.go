package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const envRepoUsage = "URL of the environment's repository, if several have an environment of this name"

func (a *app) envCommand() *cobra.Command {
	command := &cobra.Command{Use: "env", Short: "Manage the environments and previews that 'mesh repo add' creates"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List environments and previews with their modules",
		Example: "  mesh env ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.EnvironmentList, api.None{}, func(out api.EnvironmentListOut) { a.printEnvironments(out.Environments) })
		},
	}
	command.AddCommand(list, a.envAllowCommand(true), a.envAllowCommand(false), a.envRemoveCommand())
	return command
}

func (a *app) envAllowCommand(allow bool) *cobra.Command {
	verb, short := "deny", "Revoke an environment's permissions; modules that already use them keep running"
	if allow {
		verb, short = "allow", "Allow an environment to use features that can give its branch's authors root on a node"
	}
	var in api.EnvironmentAllowIn
	command := &cobra.Command{
		Use:   verb + " NAME PERMISSION…",
		Short: short,
		Long: short + ".\n\nThe permissions are services, host-paths, host-network, host-ports, devices, capabilities, privileged,\n" +
			"labels, provides, claims, slow-stop and requires:PROVISION. The name 'previews' means all previews of a repository.",
		Example: "  mesh env " + verb + " staging host-paths requires:redis",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Name = args[0]; allow {
				in.Allow = args[1:]
			} else {
				in.Deny = args[1:]
			}
			return callAndPrint(a, cmd, api.EnvironmentAllow, in, func(e api.Environment) {
				fmt.Fprintf(a.stdout, "permissions of %s: %s\n", e.Name, cmp.Or(strings.Join(e.Allow, ", "), "none"))
			})
		},
	}
	command.Flags().StringVar(&in.URL, "repo", "", envRepoUsage)
	return command
}

func (a *app) envRemoveCommand() *cobra.Command {
	var in api.EnvironmentRemoveIn
	command := &cobra.Command{
		Use:     "rm NAME [--delete-data]",
		Short:   "Remove an environment, or all previews, and take their modules off all nodes",
		Example: "  mesh env rm staging\n  mesh env rm previews --delete-data",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Name = args[0]
			data := "keep the data"
			if in.DeleteData {
				data = "delete their volumes, databases and secrets"
			} else if in.Name == api.Previews {
				data = "delete their data after the grace period"
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				permanent := in.DeleteData && !a.yes && !savesEnvironment(ctx, client, in)
				deletion := dataChange{action: "remove the modules of " + in.Name + " from all nodes, and " + data, name: in.Name, permanent: permanent}
				if err := deletion.confirm(ctx, a); err != nil {
					return err
				}
				return a.removeEnvironment(ctx, client, in)
			})
		},
	}
	command.Flags().StringVar(&in.URL, "repo", "", envRepoUsage)
	command.Flags().BoolVar(&in.DeleteData, "delete-data", false, "also delete volumes, databases and secrets, without a grace period")
	addNoBackupFlag(command, &in.NoBackup)
	return a.acceptConfirmFlag(command)
}

func (a *app) removeEnvironment(ctx context.Context, client *apiclient.Client, in api.EnvironmentRemoveIn) error {
	if _, err := api.EnvironmentRemove.Do(ctx, client, in); err != nil {
		return err
	}
	if in.DeleteData {
		points, err := a.awaitEnvironmentPoints(ctx, client, in.Name)
		if err != nil {
			return err
		}
		for _, point := range points {
			a.printDeletedPoints(ctx, client, point)
		}
		if len(points) > 0 {
			return a.printDone("removed %s", in.Name)
		}
	}
	return a.printDone("removing %s; mesh env ls and mesh status show the progress", in.Name)
}

func (a *app) printEnvironments(all []api.Environment) {
	var rows [][]string
	for _, e := range all {
		ref := cmp.Or(strings.TrimPrefix(e.Ref, "refs/heads/"), "HEAD")
		rows = append(rows, []string{e.Name, e.URL, ref, e.State, orDash(strings.Join(e.Modules, ",")), environmentNote(e)})
	}
	printTable(a.stdout, "no environments", []string{"ENVIRONMENT", "REPOSITORY", "REF", "STATE", "MODULES", "NOTE"}, rows)
}

func environmentNote(e api.Environment) string {
	var notes []string
	switch {
	case e.DeleteAfter != nil:
		return "data is deleted after " + e.DeleteAfter.UTC().Format(time.RFC3339)
	case e.Removed:
		return "data is kept"
	case e.Name == api.Previews:
		notes = append(notes, fmt.Sprintf("limit %d; grace %s", e.Limit, time.Duration(e.Grace)*time.Second))
	}
	if e.Auto != "" {
		notes = append(notes, "auto "+e.Auto)
	}
	if len(e.Allow) > 0 {
		notes = append(notes, "allows "+strings.Join(e.Allow, ", "))
	}
	if e.Message != "" {
		notes = append(notes, e.Message)
	}
	return strings.Join(notes, "; ")
}
