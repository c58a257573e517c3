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

func (a *app) callCommand() *cobra.Command {
	return &cobra.Command{
		Use: "call GROUP/METHOD [NAME=TEXT… | JSON]", Short: "Call a method of the controller: docs/reference/methods.md lists them", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return a.call(cmd, args[0], args[1:]) },
	}
}

// call calls a method by its route, and prints what it answers as JSON.
func (a *app) call(cmd *cobra.Command, route string, args []string) error {
	body, err := bodyOf(args)
	if err != nil {
		return err
	}
	return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
		answer, err := client.Post(ctx, "/api/mesh/"+route, body)
		if err != nil {
			return err
		}
		var out bytes.Buffer
		if json.Indent(&out, bytes.TrimSpace(answer), "", "  ") != nil {
			out.Write(answer)
		}
		fmt.Fprintln(a.stdout, out.String())
		return nil
	})
}

// bodyOf is a method's input, given whole or field by field.
func bodyOf(args []string) ([]byte, error) {
	if len(args) == 1 && strings.HasPrefix(args[0], "{") {
		return []byte(args[0]), nil
	}
	fields := map[string]string{}
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, usage("%q is neither NAME=TEXT nor an object in JSON", arg)
		}
		fields[name] = text
	}
	return json.Marshal(fields)
}

// extensionWait bounds how long the help, or a word that is no command of ours, waits for a controller.
const extensionWait = 2 * time.Second

// addExtensions adds the commands that the controller's extensions have, where the arguments name none of
// ours. Nothing is said of a controller that does not answer.
func (a *app) addExtensions(ctx context.Context, root *cobra.Command, args []string) {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return // a key that is pressed waits for no controller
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
	ctx, cancel := context.WithTimeout(ctx, extensionWait)
	defer cancel()
	theirs, err := api.SystemCommands.Do(ctx, client, api.None{})
	if err != nil {
		return
	}
	for _, c := range theirs.Commands {
		if found, _, err := root.Find([]string{c.Name}); err == nil && found != root {
			continue // ours stands
		}
		group := c.Group
		if group == "" {
			group = "Extensions"
		}
		if !root.ContainsGroup(group) {
			root.AddGroup(&cobra.Group{ID: group, Title: group + ":"})
		}
		root.AddCommand(&cobra.Command{
			Use: c.Name + " [NAME=TEXT… | JSON]", Short: c.Summary, GroupID: group,
			RunE: func(cmd *cobra.Command, args []string) error { return a.call(cmd, c.Method, args) },
		})
	}
}
