package main

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// extensionLookupTimeout limits the wait for the controller's list of extension commands. The CLI fetches
// that list to print help or to resolve a command that is not built in.
const extensionLookupTimeout = 2 * time.Second

// addExtensionCommands adds the CLI commands that the controller's extensions provide. It silently does
// nothing if args name a built-in command or the controller is unreachable.
func addExtensionCommands(ctx context.Context, a *cli.App, root *cobra.Command, args []string) {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return // tab completion must not wait for the network
	}
	if found, _, err := root.Find(args); err == nil && found != root && found.Name() != "help" {
		return
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	path := flags.String("context", "", "")
	flags.Usage = func() {}
	_ = flags.Parse(args)
	file, err := apiclient.ReadContext(a.ContextFile(*path))
	if err != nil {
		return
	}
	client := cli.NewAPIClient(file).WithProxy(a.Getenv)
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, extensionLookupTimeout)
	defer cancel()
	extensions, err := api.SystemCommands.Do(ctx, client, api.None{})
	if err != nil {
		return
	}
	for _, c := range extensions.Commands {
		if found, _, err := root.Find([]string{c.Name}); err == nil && found != root {
			continue // built-in commands take precedence
		}
		group := c.Group
		if group == "" {
			group = "Extensions"
		}
		if !root.ContainsGroup(group) {
			root.AddGroup(&cobra.Group{ID: group, Title: group + ":"})
		}
		root.AddCommand(&cobra.Command{
			Use:     c.Name + " [NAME=TEXT… | JSON]",
			Short:   c.Summary,
			GroupID: group,
			RunE:    func(cmd *cobra.Command, args []string) error { return a.CallMethod(cmd, c.Method, args) },
		})
	}
}
