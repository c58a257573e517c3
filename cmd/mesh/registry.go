package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) registryCommand() *cobra.Command {
	command := &cobra.Command{Use: "registry", Short: "Manage the mesh's registry, imported images and outside registries"}
	command.AddCommand(a.registryIssueCommand(), a.registryListCommand(), a.registryCopyCommand(), a.registryMoveCommand(), a.registryRetainCommand(),
		a.registryLoginCommand(), a.registryLogoutCommand(), a.registryMirrorCommand(), a.registryHostsCommand(),
		a.registryImportCommand(), a.registryMappingsCommand(), a.registryUnmapCommand())
	return command
}

func (a *app) registryIssueCommand() *cobra.Command {
	in := api.NodeRef{}
	command := &cobra.Command{
		Use: "issue --node NODE", Short: "Make the registry module's certificate and keys and seal them to the node", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.RegistryIssue, in, func(out api.Registry) {
				fmt.Fprintf(a.stdout, "%s is issued and will answer at %s; nothing secret is shown\n", out.Name, out.URL)
			})
		},
	}
	nodeFlag(command, &in.Node)
	return command
}

func (a *app) registryListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "Every registry, who fetches from it, and what was copied to it", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.RegistryList, api.None{}, func(out api.RegistryListOut) {
				rows := make([][]string, 0, len(out.Registries))
				for _, r := range out.Registries {
					use := "-"
					if r.InUse {
						use = "in use"
					}
					rows = append(rows, []string{r.Name, r.URL, use, orDash(strings.Join(r.Told, ", ")), copyLine(r)})
				}
				table(a.stdout, "no registry", []string{"REGISTRY", "ADDRESS", "USE", "NODES FETCHING", "COPY"}, rows)
			})
		},
	}
}

// copyLine is the copy to a registry in a few words. One that is used after the one before was
// lost has nothing copied to it: it is its own source.
func copyLine(r api.Registry) string {
	c := r.Copy
	switch {
	case c == nil:
		return "-"
	case c.From == r.Name && c.State == api.CopyDone:
		return "used as it was, " + ago(c.Completed)
	case c.From == r.Name && c.Total == 0:
		return "sees what it has"
	case c.State == api.CopyDone:
		return fmt.Sprintf("all of %s, %s", c.From, ago(c.Completed))
	case c.State == api.CopyWaiting:
		return "waits: " + firstLine(c.Message)
	case c.Total == 0:
		return "sees what " + c.From + " has"
	}
	return fmt.Sprintf("%d of %d manifests of %s, %s sent", c.Done, c.Total, c.From, size(c.Bytes))
}

// size is a number of bytes as people read it.
func size(bytes int64) string {
	const unit = 1000
	value, name := float64(bytes), "B"
	for _, next := range []string{"kB", "MB", "GB", "TB"} {
		if value < unit {
			break
		}
		value, name = value/unit, next
	}
	return fmt.Sprintf("%.3g %s", value, name)
}

const toHelp = "The other registry is named by its node; foundation is the one that the mesh was raised on."

func (a *app) registryCopyCommand() *cobra.Command {
	in := api.RegistryCopyIn{}
	command := &cobra.Command{
		Use: "copy --to NODE", Short: "Bring everything to another registry, as a backup", Args: cobra.NoArgs,
		Long: "Bring everything that the registry in use holds to another one, and go on using the first.\n" +
			"What is there already is not sent again.\n\n" + toHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.copyRegistry(ctx, client, in) })
		},
	}
	toFlag(command, &in.To)
	return command
}

func (a *app) registryMoveCommand() *cobra.Command {
	in := api.RegistryCopyIn{Use: true}
	command := &cobra.Command{
		Use: "move --to NODE [--lost]", Short: "Bring everything to another registry, and use that one", Args: cobra.NoArgs,
		Long: "Bring everything that the registry in use holds to another one, and use that from then on.\n" +
			"Nodes take it with their next push; until then the first has to stay.\n\n" + toHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if in.Lost {
					if err := a.confirm(ctx, "use the registry of "+in.To+" as it is, without what only the lost one had?"); err != nil {
						return err
					}
				}
				return a.copyRegistry(ctx, client, in)
			})
		},
	}
	toFlag(command, &in.To)
	command.Flags().BoolVar(&in.Lost, "lost", false, "the registry in use is gone: copy nothing, use the other as it is")
	return command
}

func toFlag(command *cobra.Command, to *string) {
	command.Flags().StringVar(to, "to", "", "the other registry's node (required)")
	command.Args = func(cmd *cobra.Command, args []string) error {
		if *to == "" {
			return errors.New("--to is missing")
		}
		return cobra.NoArgs(cmd, args)
	}
}

func (a *app) copyRegistry(ctx context.Context, client *apiclient.Client, in api.RegistryCopyIn) error {
	asked, err := api.RegistryCopyStart.Do(ctx, client, in)
	if err != nil {
		return err
	}
	ended, err := a.watchCopy(ctx, client, asked)
	if errors.Is(err, context.DeadlineExceeded) {
		return &outcome{code: exitTimeout, message: "the copy to " + asked.Name + " goes on", hints: []string{"mesh registry ls shows how far it is"}}
	}
	if err != nil {
		return err
	}
	err = a.show(ended, func() {
		if in.Use {
			fmt.Fprintf(a.stdout, "the mesh uses %s; mesh push --behind tells every node\n", ended.Name)
		} else {
			fmt.Fprintf(a.stdout, "%s has everything that %s has\n", ended.Name, ended.Copy.From)
		}
	})
	if err != nil || len(ended.Copy.Missing) == 0 {
		return err
	}
	for _, missing := range ended.Copy.Missing {
		fmt.Fprintln(a.stderr, "  missing: "+missing)
	}
	return &outcome{
		code: exitPartly, message: count(len(ended.Copy.Missing), "thing") + " could not be had any more",
		hints: []string{"mesh build MODULE makes one anew"},
	}
}

// watchCopy waits until a copy has ended, and says how far it is.
func (a *app) watchCopy(ctx context.Context, client *apiclient.Client, asked api.Registry) (api.Registry, error) {
	said := ""
	for {
		var out api.RegistryListOut
		err := a.patiently(ctx, func() (err error) {
			out, err = api.RegistryList.Do(ctx, client, api.None{})
			return err
		})
		if err != nil {
			return asked, err
		}
		found := false
		for _, r := range out.Registries {
			if r.Name != asked.Name || r.Copy == nil {
				continue
			}
			found = true
			if r.Copy.State == api.CopyDone {
				return r, nil
			}
			if line := copyLine(r); line != said {
				said = line
				fmt.Fprintf(a.stderr, "  %s: %s\n", r.Name, line)
			}
		}
		if !found {
			return asked, fmt.Errorf("%s was taken away meanwhile", asked.Name)
		}
		select {
		case <-ctx.Done():
			return asked, ctx.Err()
		case <-time.After(time.Second):
		}
	}
}
