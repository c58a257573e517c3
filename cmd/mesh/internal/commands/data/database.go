package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func databaseCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "database", Short: "Manage the databases that providers store for modules"}
	command.AddCommand(databaseListCommand(a), databaseUseCommand(a), databaseDropCommand(a))
	command.AddCommand(databaseShellCommand(a), databaseURLCommand(a), databaseExportCommand(a), databaseImportCommand(a))
	return command
}

func databaseListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List databases with their providers and the replicas that use them",
		Example: "  mesh database ls\n  mesh database ls shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.DatabaseList.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				if len(args) > 0 {
					out.Databases = selectDatabases(out.Databases, args[0])
					out.Superseded = selectDatabases(out.Superseded, args[0])
				}
				return a.PrintResult(out, func() {
					printDatabases(a.Stdout, out)
					printClusterMembers(a, out.Cluster)
				})
			})
		},
	}
}

// selectDatabases returns the databases that a module owns or shares.
func selectDatabases(all []api.Database, module string) []api.Database {
	isReplica := func(user string) bool { return strings.HasPrefix(user, module+"@") }
	return slices.DeleteFunc(all, func(d api.Database) bool { return d.Module != module && !slices.ContainsFunc(d.Users, isReplica) })
}

func printDatabases(w io.Writer, out api.DatabaseListOut) {
	rows := make([][]string, 0, len(out.Databases))
	for _, d := range out.Databases {
		users := cmp.Or(strings.Join(d.Users, ","), "-")
		rows = append(rows, []string{d.Module, d.Name, d.Provision, d.Provider, users})
		for _, extra := range d.Extras {
			rows = append(rows, []string{d.Module, schema.ExtraDatabaseName(d.Name, extra), d.Provision, d.Provider, users})
		}
	}
	for _, d := range out.Superseded {
		rows = append(rows, []string{d.Module, d.Name, d.Provision, d.Provider, "superseded " + cli.TimeAgo(d.Superseded) + d.LaterUse.Describe()})
	}
	cli.PrintTable(w, "no databases", []string{"MODULE", "DATABASE", "PROVISION", "PROVIDER", "USED BY"}, rows)
}

func printClusterMembers(a *cli.App, members []api.ClusterMember) {
	if len(members) == 0 {
		return
	}
	rows := make([][]string, len(members))
	for i, m := range members {
		if rows[i] = []string{m.Node, "-", m.Describe()}; m.Role == clusterstatus.Standby {
			rows[i][1] = cli.FormatBytes(m.Lag)
		}
	}
	fmt.Fprintln(a.Stdout)
	cli.PrintTable(a.Stdout, "", []string{"CLUSTER MEMBER", "LAG", "STATE"}, rows)
}

func databaseUseCommand(a *cli.App) *cobra.Command {
	in := api.DatabaseUseIn{}
	command := &cobra.Command{
		Use:   "use MODULE [NAME] [--provider MODULE@NODE] [--empty]",
		Short: "Set the database for all replicas of a module",
		Long: "Set the database for all replicas of a module; they switch at the next deploy or push. No data is\n" +
			"copied or deleted. If the database does not exist, that deploy fails, unless you pass --empty.",
		Example: "  mesh database use shop shop_n1\n  mesh database use shop --provider postgres@n2 --empty",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Module = args[0]; len(args) > 1 {
				in.Name = args[1]
			}
			return cli.CallAndPrint(a, cmd, api.DatabaseUse, in, func(out api.DatabaseUseOut) {
				fmt.Fprintf(a.Stdout, "%s will use database %s on %s; switch with: %s\n", in.Module, out.Database.Name, out.Database.Provider, hint.Apply(in.Module))
				for _, d := range out.Unused {
					fmt.Fprintf(a.Stdout, "  database %s on %s will no longer be used; it is not deleted\n", d.Name, d.Provider)
				}
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&in.Provider, "provider", "", "provider that stores the database, as MODULE@NODE or postgres-cluster (default: its present provider)")
	flags.StringVar(&in.Provision, "provision", "", "required service, such as postgresql; needed if the module has logins for several")
	flags.BoolVar(&in.Empty, "empty", false, "create an empty database if it does not exist")
	flags.BoolVar(&in.Alongside, "alongside", false, "also keep using the databases on other providers; each replica then needs --bind")
	return command
}

func databaseDropCommand(a *cli.App) *cobra.Command {
	var in api.DatabaseDropIn
	var noBackup bool
	command := &cobra.Command{
		Use:   "drop MODULE [--superseded]",
		Short: "Delete an unassigned module's databases, or those that a module has left",
		Long: "Delete an unassigned module's databases, after writing a restore point. With --superseded, delete those that\n" +
			"a move, a restore or 'mesh database use' has left behind; the module keeps running.\n\n" +
			"Their roles are deleted too. The command is refused while any replica, even a stopped one, has a\n" +
			"login, so run 'mesh deploy MODULE --replicas 0' first. The provider must be running: if the module\n" +
			"was its only consumer, assign it with 'mesh assign postgres --node NODE'.",
		Example: "  mesh database drop shop\n  mesh database drop shop --superseded",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return dropDatabases(ctx, a, client, in, noBackup)
			})
		},
	}
	command.Flags().BoolVar(&in.Superseded, "superseded", false, "delete only the databases that 'mesh database ls' lists as superseded")
	cmdline.AddNoBackupFlag(command, &noBackup)
	return command
}

func dropDatabases(ctx context.Context, a *cli.App, client *apiclient.Client, in api.DatabaseDropIn, noBackup bool) error {
	kind := "database"
	if in.Superseded {
		kind = "superseded database"
		listed, err := api.DatabaseList.Do(ctx, client, api.None{})
		if err != nil && !api.HasCode(err, api.CodeForbidden) {
			return err
		}
		for _, d := range listed.Superseded {
			if d.Module == in.Module {
				fmt.Fprintf(a.Stderr, "database %s on %s was superseded %s%s\n", d.Name, d.Provider, cli.TimeAgo(d.Superseded), d.LaterUse.Describe())
			}
		}
	}
	deletion := cli.DataChange{Action: "delete the " + kind + "s of " + in.Module, Name: in.Module, Permanent: noBackup}
	if err := deletion.Confirm(ctx, a); err != nil {
		return err
	}
	out, err := saveAndDropDatabases(ctx, a, client, in, noBackup)
	if err != nil {
		return err
	}
	if len(out.Dropped)+len(out.Skipped) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: in.Module + " has no " + kind + " of its own", Remedy: "mesh database ls"}
	}
	err = a.PrintResult(out, func() {
		for _, d := range out.Dropped {
			fmt.Fprintf(a.Stdout, "deleted database %s on %s\n", d.Name, d.Provider)
		}
	})
	for _, d := range out.Skipped {
		err = errors.Join(err, fmt.Errorf("database %s was not deleted: %s has left the mesh or cannot delete databases", d.Name, d.Provider))
	}
	return err
}
