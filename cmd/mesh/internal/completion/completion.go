// Package completion completes the names of modules, nodes and other objects in a shell.
package completion

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
)

// completionTimeout limits how long the shell waits for the controller, unless --timeout is given.
const completionTimeout = 2 * time.Second

// A completer returns the names that may start with prefix. It returns none if the controller does not answer.
type Completer func(ctx context.Context, client api.Caller, prefix string) []string

// Completers maps the placeholders of Use lines to the names that they stand for.
var Completers = map[string]Completer{
	"MODULE":             completeModules,
	"NODE":               completeNodes,
	"MODULE[/RESOURCE]":  completeMembers(listResourceNames, optionalMember),
	"MODULE[/VM]":        completeMembers(listResourceNames, optionalMember),
	"[USER@]MODULE[/VM]": completeMembers(listResourceNames, optionalMember),
	"MODULE[/TEMPLATE]":  completeModules,
	"MODULE/RESOURCE":    completeMembers(listResourceNames, requiredMember),
	"MODULE[/JOB]":       completeMembers(listJobNames, optionalMember),
	"MODULE/JOB":         completeMembers(listJobNames, requiredMember),
	"MODULE/NAME":        completeMembers(listVolumeNames, requiredMember),
	"MODULE@NODE":        completeProviders,
	"SCOPE":              CompleteScopes,
}

// flagPlaceholders holds the placeholders of flags that a Use line need not show.
var flagPlaceholders = map[string]string{"module": "MODULE", "node": "NODE", "exclude": "NODE"}

// AddCompletions makes the shell complete the arguments and flags of cmd and its subcommands. It derives them from
// the placeholders in each Use line, so a command needs its own ValidArgsFunction only to differ from that.
func AddCompletions(a *cli.App, cmd *cobra.Command) {
	for _, child := range cmd.Commands() {
		AddCompletions(a, child)
	}
	s := cmdline.ParseSynopsis(cmd)
	if cmd.ValidArgsFunction == nil && cmd.ValidArgs == nil {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			placeholders := s.PlaceholdersAt(len(args))
			if cmd.CommandPath() == "mesh node invite" { // the node does not exist yet
				placeholders = nil
			}
			return complete(a, cmd, placeholders, "", prefix)
		}
	}
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		placeholder, shown := s.Flags[flag.Name]
		if !shown {
			placeholder = flagPlaceholders[flag.Name]
		}
		if Completers[placeholder] == nil || flag.NoOptDefVal != "" {
			return
		}
		// This fails only if the command has registered its own function.
		_ = cmd.RegisterFlagCompletionFunc(flag.Name, func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			last := 0
			if flag.Value.Type() == "stringSlice" {
				last = strings.LastIndexByte(word, ',') + 1
			}
			return complete(a, cmd, []string{placeholder}, word[:last], word[last:])
		})
	})
}

// complete returns the values of the placeholders that start with prefix, each preceded by typed.
func complete(a *cli.App, cmd *cobra.Command, placeholders []string, typed, prefix string) (words []string, directive cobra.ShellCompDirective) {
	directive = cobra.ShellCompDirectiveNoFileComp
	var names []string
	var lookups []Completer
	for _, placeholder := range placeholders {
		switch {
		case Completers[placeholder] != nil:
			lookups = append(lookups, Completers[placeholder])
		case placeholder == strings.ToLower(placeholder): // a literal, as in build|deploy|off
			names = append(names, placeholder)
		case placeholder == "DIR" || placeholder == "PATH" || strings.HasSuffix(placeholder, "FILE"):
			directive = cobra.ShellCompDirectiveDefault
		}
	}
	for _, name := range slices.Concat(names, lookUpNames(a, cmd, lookups, prefix)) {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if strings.HasSuffix(name, "/") || strings.HasSuffix(name, "@") {
			directive |= cobra.ShellCompDirectiveNoSpace
		}
		words = append(words, typed+name)
	}
	slices.Sort(words)
	return slices.Compact(words), directive
}

// lookUpNames runs the completers. It neither retries nor prints an error, which would garble the command line.
func lookUpNames(a *cli.App, cmd *cobra.Command, lookups []Completer, prefix string) (names []string) {
	if len(lookups) == 0 {
		return nil
	}
	if !cmd.Flags().Changed("timeout") {
		a.Timeout = completionTimeout
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()
	client, err := a.NewClient(ctx)
	if err != nil {
		return nil
	}
	defer client.Close()
	client.Patience, client.Waiting, client.Fallback = 0, nil, nil
	for _, lookUp := range lookups {
		names = append(names, lookUp(ctx, client, prefix)...)
	}
	return names
}
