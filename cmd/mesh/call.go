package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) newCallAPIMethodCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "call GROUP/METHOD [NAME=TEXT… | JSON]",
		Short:   "Call a controller API method (see docs/reference/methods.md)",
		Example: "  mesh call nodes/show node=n1",
		Args:    cobra.MinimumNArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.callMethod(cmd, args[0], args[1:]) },
	}
}

// callMethod calls the API method at route and prints its JSON response.
func (a *app) callMethod(cmd *cobra.Command, route string, args []string) error {
	body, err := requestBodyFromArgs(args)
	if err != nil {
		return err
	}
	return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		response, err := client.Post(ctx, "/api/mesh/"+route, body)
		if err != nil {
			return err
		}
		var out bytes.Buffer
		if json.Indent(&out, bytes.TrimSpace(response), "", "  ") != nil {
			out.Write(response)
		}
		fmt.Fprintln(a.stdout, out.String())
		return nil
	})
}

// requestBodyFromArgs builds a request body from either one JSON object or NAME=TEXT pairs.
func requestBodyFromArgs(args []string) ([]byte, error) {
	if len(args) == 1 && strings.HasPrefix(args[0], "{") {
		return []byte(args[0]), nil
	}
	fields := map[string]string{}
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, usageError("invalid argument %q: expected NAME=TEXT or a JSON object", arg)
		}
		fields[name] = text
	}
	return json.Marshal(fields)
}

// extensionLookupTimeout limits the wait for the controller's list of extension commands. The CLI fetches
// that list to print help or to resolve a command that is not built in.
const extensionLookupTimeout = 2 * time.Second

// addExtensionCommands adds the CLI commands that the controller's extensions provide. It silently does
// nothing if args name a built-in command or the controller is unreachable.
func (a *app) addExtensionCommands(ctx context.Context, root *cobra.Command, args []string) {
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
	file, err := apiclient.ReadContext(a.contextFile(*path))
	if err != nil {
		return
	}
	client := apiclient.New(file).WithProxy(a.getenv)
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
			RunE:    func(cmd *cobra.Command, args []string) error { return a.callMethod(cmd, c.Method, args) },
		})
	}
}
