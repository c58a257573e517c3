package change

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// configOptions holds the flags of the commands that change a config.
type configOptions struct {
	api.ConfigChangeIn
	deploy bool
}

func configCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{
		Use:   "config",
		Short: "Set the environment variables of a module",
		Long: "Set variables for all of a module's containers and jobs, without declaring them in module.json. They\n" +
			"override its literal \"env\" values, but none that refers to a provision, a secret or a route. Values are\n" +
			"stored encrypted and not listed, unless they were set with --plain. In a Compose module, they only\n" +
			"fill ${NAME} and env_file. A variable that would have no effect is refused.\n\n" +
			"A change is pending until the next deploy. With --deploy, it is dropped if you decline the plan, and set\n" +
			"aside if the deploy fails. A rollback restores the earlier release's config, unless it has --keep-config.\n" +
			"Inside a module's directory, MODULE can be left out.",
	}
	set := configChangeCommand(a, &cobra.Command{
		Use:     "set MODULE NAME[=VALUE]...",
		Short:   "Set variables; a single NAME takes its value from standard input",
		Example: "  mesh config set shop LOG_LEVEL=debug --plain --deploy\n  mesh config set shop TLS_KEY < key.pem",
		Args:    cobra.MinimumNArgs(2),
	}, func(ctx context.Context, args []string, in *api.ConfigChangeIn) error {
		return parseVariables(ctx, a, args, in)
	})
	unset := configChangeCommand(a, &cobra.Command{
		Use: "unset MODULE NAME...", Aliases: []string{"rm", "remove", "delete"}, Short: "Remove variables",
		Example: "  mesh config unset shop LOG_LEVEL", Args: cobra.MinimumNArgs(2),
	}, func(_ context.Context, args []string, in *api.ConfigChangeIn) error { in.Unset = args; return nil })
	fromFile := configChangeCommand(a, &cobra.Command{
		Use: "import MODULE FILE", Short: "Set the variables of a .env file, read as Docker Compose does, or of a JSON object",
		Long: "Set the variables of a .env file, read as Docker Compose does, or of a JSON object. If the file is\n" +
			"encrypted with SOPS, the command runs your sops on it. A reference to an earlier line expands. Put a value\n" +
			"with any other $ in single quotes.",
		Example: "  mesh config import shop .env", Args: cobra.ExactArgs(2),
	}, func(ctx context.Context, args []string, in *api.ConfigChangeIn) (err error) {
		if in.Set, err = composefile.DecryptEnvFile(ctx, args[0]); err != nil {
			return cli.UsageError("%v", err)
		}
		return nil
	})
	unset.Flags().Lookup("plain").Hidden = true
	command.AddCommand(set, unset, fromFile, configListCommand(a), configGetCommand(a))
	return command
}

// configChangeCommand completes a command whose first argument is a module. parse reads the others.
func configChangeCommand(a *cli.App, command *cobra.Command, parse func(context.Context, []string, *api.ConfigChangeIn) error) *cobra.Command {
	var options configOptions
	command.RunE = func(cmd *cobra.Command, args []string) error {
		if options.Module = args[0]; strings.Contains(options.Module, "=") { // an error from the controller would quote it
			return cli.UsageError("name the module before the variables")
		}
		if options.deploy && options.Previews {
			return cli.UsageError("--deploy cannot be combined with --previews; each preview gets the change with its next deploy")
		}
		if err := parse(cmd.Context(), args[1:], &options.ConfigChangeIn); err != nil {
			return err
		}
		return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			return changeConfig(ctx, a, client, options)
		})
	}
	flags := command.Flags()
	flags.BoolVar(&options.Plain, "plain", false, "the values are not secret: show them in listings and plans")
	flags.BoolVar(&options.Previews, "previews", false, "change the config that all of the module's previews share")
	flags.BoolVar(&options.deploy, "deploy", false, "release the change now, with the commit that is already deployed")
	return command
}

// parseVariables reads NAME=VALUE arguments. Its errors quote none, because they may be secret.
func parseVariables(ctx context.Context, a *cli.App, args []string, in *api.ConfigChangeIn) error {
	in.Set = map[string]string{}
	for i, arg := range args {
		name, value, hasValue := strings.Cut(arg, "=")
		if !hasValue && len(args) > 1 {
			return cli.UsageError("variable %d is not NAME=VALUE; quote a value that has spaces", i+1)
		}
		if !hasValue {
			if a.IsInteractive() {
				fmt.Fprintln(a.Stderr, "type the value, and end it with Ctrl-D")
			}
			text, err := a.ReadSecretValue(ctx, "")
			if err != nil {
				return err
			}
			if value = string(text); strings.Count(value, "\n") == 1 { // one line, as echo prints it
				value = strings.TrimSuffix(strings.TrimSuffix(value, "\n"), "\r")
			}
		}
		in.Set[name] = value
	}
	return nil
}

func changeConfig(ctx context.Context, a *cli.App, client *apiclient.Client, options configOptions) error {
	if err := launch.CheckUTF8(options.Set); err != nil {
		return err
	}
	if options.deploy {
		return deployChange(ctx, a, client, options.Module, api.DeployChange{Config: &options.ConfigChangeIn})
	}
	config, err := api.ConfigChange.Do(ctx, client, options.ConfigChangeIn)
	if err != nil {
		return err
	}
	return a.PrintResult(config, func() {
		changed := cli.Pluralize(len(options.Set)+len(options.Unset), "variable")
		if options.Previews {
			fmt.Fprintf(a.Stdout, "changed %s for the previews of %s; each gets the change with its next deploy\n", changed, options.Module)
		} else {
			fmt.Fprintf(a.Stdout, "changed %s of %s; deploy the change with: mesh deploy %[2]s --keep-build\n", changed, options.Module)
		}
	})
}

func configListCommand(a *cli.App) *cobra.Command {
	var in api.ConfigRef
	command := &cobra.Command{
		Use:     "ls MODULE",
		Short:   "List the variables that the next deploy sets, with the values of the plain ones",
		Example: "  mesh config ls shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return cli.CallAndPrint(a, cmd, api.ConfigList, in, func(config api.Config) { printConfig(a, config) })
		},
	}
	command.Flags().BoolVar(&in.Previews, "previews", false, "list the config that all of the module's previews share")
	return command
}

func configGetCommand(a *cli.App) *cobra.Command {
	var in api.ConfigGetIn
	command := &cobra.Command{
		Use:     "get MODULE NAME",
		Short:   "Print the value of a variable, even a secret one",
		Long:    "Print the value that the next deploy sets. This needs the permission mesh:config:reveal, and is audited.",
		Example: "  mesh config get shop LOG_LEVEL",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Name = args[0], args[1]
			return cli.CallAndPrint(a, cmd, api.ConfigGet, in, func(out api.ConfigValue) { fmt.Fprintln(a.Stdout, out.Value) })
		},
	}
	command.Flags().BoolVar(&in.Previews, "previews", false, "read the config that all of the module's previews share")
	return command
}

func printConfig(a *cli.App, config api.Config) {
	var rows [][]string
	for _, v := range config.Variables {
		value, note := "(secret)", ""
		if v.Plain {
			value = fmt.Sprintf("%.60q", v.Value)
		}
		if v.Shadowed {
			note = "overridden by module.json"
		} else if v.Unused {
			note = "no container gets it"
		} else if v.Pending {
			note = "not deployed"
		}
		rows = append(rows, []string{v.Name, value, cli.TimeAgo(v.Changed), cli.OrDash(note)})
	}
	for _, name := range config.Removed {
		rows = append(rows, []string{name, "-", "-", "removal not deployed"})
	}
	cli.PrintTable(a.Stdout, "no variables", []string{"NAME", "VALUE", "CHANGED", "NOTE"}, rows)
}
