package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/reconcile/api"
)

// completionTimeout limits how long the shell waits for the controller, unless --timeout is given.
const completionTimeout = 2 * time.Second

// A completer returns the names that may start with prefix. It returns none if the controller does not answer.
type completer func(ctx context.Context, client api.Caller, prefix string) []string

// completers maps the placeholders of Use lines to the names that they stand for.
var completers = map[string]completer{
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
	"SCOPE":              completeScopes,
}

// flagPlaceholders holds the placeholders of flags that a Use line need not show.
var flagPlaceholders = map[string]string{"module": "MODULE", "node": "NODE", "exclude": "NODE"}

// addCompletions makes the shell complete the arguments and flags of cmd and its subcommands. It derives them from
// the placeholders in each Use line, so a command needs its own ValidArgsFunction only to differ from that.
func (a *app) addCompletions(cmd *cobra.Command) {
	for _, child := range cmd.Commands() {
		a.addCompletions(child)
	}
	s := parseSynopsis(cmd)
	if cmd.ValidArgsFunction == nil && cmd.ValidArgs == nil {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			placeholders := s.placeholdersAt(len(args))
			if cmd.CommandPath() == "mesh node invite" { // the node does not exist yet
				placeholders = nil
			}
			return a.complete(cmd, placeholders, "", prefix)
		}
	}
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		placeholder, shown := s.flags[flag.Name]
		if !shown {
			placeholder = flagPlaceholders[flag.Name]
		}
		if completers[placeholder] == nil || flag.NoOptDefVal != "" {
			return
		}
		// This fails only if the command has registered its own function.
		_ = cmd.RegisterFlagCompletionFunc(flag.Name, func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			last := 0
			if flag.Value.Type() == "stringSlice" {
				last = strings.LastIndexByte(word, ',') + 1
			}
			return a.complete(cmd, []string{placeholder}, word[:last], word[last:])
		})
	})
}

// complete returns the values of the placeholders that start with prefix, each preceded by typed.
func (a *app) complete(cmd *cobra.Command, placeholders []string, typed, prefix string) (words []string, directive cobra.ShellCompDirective) {
	directive = cobra.ShellCompDirectiveNoFileComp
	var names []string
	var lookups []completer
	for _, placeholder := range placeholders {
		switch {
		case completers[placeholder] != nil:
			lookups = append(lookups, completers[placeholder])
		case placeholder == strings.ToLower(placeholder): // a literal, as in build|deploy|off
			names = append(names, placeholder)
		case placeholder == "DIR" || placeholder == "PATH" || strings.HasSuffix(placeholder, "FILE"):
			directive = cobra.ShellCompDirectiveDefault
		}
	}
	for _, name := range slices.Concat(names, a.lookUpNames(cmd, lookups, prefix)) {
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
func (a *app) lookUpNames(cmd *cobra.Command, lookups []completer, prefix string) (names []string) {
	if len(lookups) == 0 {
		return nil
	}
	if !cmd.Flags().Changed("timeout") {
		a.timeout = completionTimeout
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	client, err := a.newClient(ctx)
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
