package change

import (
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// protectOptions holds the flags that mesh route protect and unprotect share.
type protectOptions struct {
	api.RouteSelector
	deploy bool
	change api.DeployChange // the request, for a deploy to carry
}

func (o *protectOptions) addFlags(command *cobra.Command) {
	flags := command.Flags()
	flags.BoolVar(&o.Previews, "previews", false, "select all previews of the module's repository instead; MODULE can also be its URL")
	flags.StringVar(&o.Host, "host", "", "select only the routes of this host name")
	flags.StringVar(&o.Path, "path", "", "select only this path, and those below it")
	flags.BoolVar(&o.deploy, "deploy", false, "release the change now, with the build that is already deployed")
}

func (o *protectOptions) parse(args []string) error {
	if o.Target = args[0]; o.deploy && o.Previews {
		return cli.UsageError("--deploy cannot be combined with --previews; each preview gets the change with its next deploy")
	}
	return nil
}

func routeProtectCommand(a *cli.App) *cobra.Command {
	var options protectOptions
	var conditions conditionFlags
	var user, file string
	command := &cobra.Command{
		Use:   "protect MODULE",
		Short: "Set a password, allowed addresses or a sign-in for a module's routes",
		Long: "Require a password, an allowed address or a sign-in for the routes of a module or of all previews. A request\n" +
			"must meet all that its route has. Of each kind, the entry with the longest --path applies, then one with --host,\n" +
			"and a module's own before that of its previews. An environment or preview gets production's if it has none.\n\n" +
			"With --from or --auth, a password is set only if you also pass --user or --password-file.\n" +
			"Routes get a change with their next deploy. Only replacing a password needs none.",
		Example: "  mesh route protect shop --user team --deploy -y < password\n" +
			"  mesh route protect shop --path /admin --from 192.0.2.0/24,2001:db8::/32\n" +
			"  mesh route protect wiki --auth login --auth-header X-Auth-Request-Email\n" +
			"  mesh route protect shop --previews --user team --password-file password",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := options.parse(args); err != nil {
				return err
			}
			in := api.RouteProtectIn{RouteSelector: options.RouteSelector}
			if in.Conditions, err = conditions.parse(cmd); err != nil {
				return err
			}
			setsPassword := in.Conditions == nil || cmd.Flags().Changed("user") || cmd.Flags().Changed("password-file")
			if setsPassword {
				in.User = user
				if in.Password, err = readRoutePassword(cmd.Context(), a, file); err != nil {
					return err
				}
			}
			options.change.Protect = &in
			what := nameProtections(setsPassword, cmd.Flags().Changed("from"), cmd.Flags().Changed("auth"))
			pending := "%s does not require it until you run: mesh deploy %[1]s --keep-build\n"
			if in.Conditions != nil {
				pending = "%s keeps its present protection until you run: mesh deploy %[1]s --keep-build\n"
			}
			return changeProtection(a, cmd, options, api.RouteProtect, in, "set "+what+" for %s\n", pending)
		},
	}
	options.addFlags(command)
	conditions.add(command)
	command.Flags().StringVar(&user, "user", "mesh", "name that visitors must enter")
	command.Flags().StringVar(&file, "password-file", "-", "file with the password; - is standard input")
	return command
}

func readRoutePassword(ctx context.Context, a *cli.App, file string) (string, error) {
	if file == "-" {
		file = ""
	}
	line, err := a.ReadPassword(ctx, file)
	if err != nil {
		return "", err
	}
	password := strings.TrimRight(string(line), "\r\n")
	if password == "" {
		return "", cli.UsageError("the password is empty")
	}
	if !utf8.ValidString(password) { // JSON would replace the invalid bytes
		return "", cli.UsageError("the password is not UTF-8 text")
	}
	return password, nil
}

func routeUnprotectCommand(a *cli.App) *cobra.Command {
	var options protectOptions
	var conditions api.RouteConditionsRef
	command := &cobra.Command{
		Use:   "unprotect MODULE",
		Short: "Remove the password, or a condition, that was set for the same routes",
		Long: "Remove the password that was set with the same --previews, --host and --path. With --from or --auth, remove\n" +
			"that condition instead. Routes require it until their next deploy, also after a rollback or a restore.\n\n" +
			"An environment or the previews that have none of their own stop inheriting production's.",
		Example: "  mesh route unprotect shop --path /admin --deploy\n  mesh route unprotect wiki --from --auth\n  mesh route unprotect wiki-staging --deploy",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := options.parse(args); err != nil {
				return err
			}
			const pending = "%s requires it until you run: mesh deploy %[1]s --keep-build\n"
			if !cmd.Flags().Changed("from") && !cmd.Flags().Changed("auth") {
				options.change.Unprotect = &options.RouteSelector
				return changeProtection(a, cmd, options, api.RouteUnprotect, options.RouteSelector, "removed the password for %s\n", pending)
			}
			conditions.RouteSelector = options.RouteSelector
			options.change.RemoveConditions = &conditions
			done := "removed " + nameProtections(false, conditions.From, conditions.Auth) + " for %s\n"
			return changeProtection(a, cmd, options, api.RouteRemoveConditions, conditions, done, pending)
		},
	}
	options.addFlags(command)
	command.Flags().BoolVar(&conditions.From, "from", false, "remove the list of allowed addresses")
	command.Flags().BoolVar(&conditions.Auth, "auth", false, "remove the sign-in")
	return command
}

// changeProtection makes the call and reports its result. done formats the selector, and pending each module that needs a deploy.
func changeProtection[In any](a *cli.App, cmd *cobra.Command, options protectOptions, call api.Call[In, api.RoutePasswordOut], in In, done, pending string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if options.deploy {
			return deployChange(ctx, a, client, options.Target, options.change)
		}
		out, err := call.Do(ctx, client, in)
		if err != nil {
			return err
		}
		for _, warning := range out.Warnings {
			fmt.Fprintln(a.Stderr, "warning: "+warning)
		}
		return a.PrintResult(out, func() {
			fmt.Fprintf(a.Stdout, done, describeSelector(out.RouteSelector))
			for _, module := range out.Pending {
				fmt.Fprintf(a.Stdout, pending, module)
			}
		})
	})
}

func describeSelector(s api.RouteSelector) string {
	switch {
	case s.Previews:
		return "the previews of " + s.Target
	case s.Host+s.Path != "":
		return s.Host + s.Path + " of " + s.Target
	}
	return s.Target
}
