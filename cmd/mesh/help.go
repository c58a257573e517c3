package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
)

// firstScreen lists the commands of `mesh --help`, in the order of use. A name without a command is left out.
var firstScreen = []struct {
	title    string
	commands [][2]string // name and summary
}{
	{"The loop: commit, build, plan, push", [][2]string{
		{"repo", "Watch a git repository for commits"},
		{"behind", "List the modules and machines (nodes) that are out of date"},
		{"build", "Build modules; --behind builds all that changed"},
		{"plan", "Show what a push would change"},
		{"push", "Release the changes to nodes; --behind selects all nodes"},
	}},
	{"The loop in one command, for one module", [][2]string{
		{"launch", "Start with a directory, repository or image, and print its address"},
		{"deploy", "Build, plan and release the module's next change"},
	}},
	{"Set up and operate", [][2]string{
		{"setup", "Install a mesh on a server, or add a server to it"},
		{"status", "Show what is healthy and what is not; see also why"},
		{"logs", "Print a module's output; see also exec"},
		{"dashboard", "Open the dashboard"},
		{"config", "Set a module's environment variables; see also domain"},
		{"scale", "Change the number of processes or replicas; see also restart"},
		{"rollback", "Return to an earlier release; see also history and cancel"},
		{"backup", "Back up and restore data"},
		{"rm", "Remove a module"},
	}},
}

// rareFlags lists the flags that a command's --help omits. The reference, man pages and completion have them all.
var rareFlags = map[string][]string{
	"mesh deploy": {
		// mesh place describes these.
		"at", "bind", "cpu", "device", "disk", "exclude", "from", "latest", "linked", "memory", "pool", "priority", "project",
		"relocate-stateful", "share", "spot", "spread", "tenant", "to", "until", "where",
		// A hint names these when they are needed.
		"backup-timeout", "no-build", "reapply", "replace",
		"cancel",
	},
	"mesh launch":             {"known-hosts", "passphrase-file", "pool", "tenant", "user"},
	"mesh place":              {"to"},
	"mesh reservation create": {"to"},
	"mesh restart":            {"cancel"},
	"mesh rm":                 {"cancel"},
}

// addShortHelp limits the root's help to one screen, and that of a command to its common flags. It moves the complete
// help to `mesh help all [COMMAND]`.
func addShortHelp(root *cobra.Command) {
	completeHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd == root {
			printFirstScreen(root)
			return
		}
		rare := rareFlags[cmd.CommandPath()]
		for _, name := range rare {
			cmd.Flag(name).Hidden = true
		}
		completeHelp(cmd, args)
		if len(rare) > 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "\nmesh help all%s also lists %s.\n", strings.TrimPrefix(cmd.CommandPath(), root.Name()), cli.Pluralize(len(rare), "rare flag"))
		}
	})
	root.InitDefaultHelpCmd()
	help := cmdline.FindSubcommand(root, "help")
	helpOnCommand := help.Run
	help.Run = func(cmd *cobra.Command, args []string) {
		if len(args) == 0 || args[0] != "all" {
			helpOnCommand(cmd, args)
			return
		}
		topic, _, err := root.Find(args[1:])
		if err != nil {
			topic = root
		}
		topic.InitDefaultHelpFlag()
		topic.InitDefaultVersionFlag()
		completeHelp(topic, nil)
	}
}

func printFirstScreen(root *cobra.Command) {
	w := root.OutOrStdout()
	fmt.Fprint(w, "Build applications (modules) from git and run them on your own machines.\n\n")
	for _, group := range firstScreen {
		fmt.Fprintln(w, group.title+":")
		for _, command := range group.commands {
			if cmdline.FindSubcommand(root, command[0]) != nil {
				fmt.Fprintf(w, "  %-10s %s\n", command[0], command[1])
			}
		}
	}
	fmt.Fprintln(w, "\nmesh COMMAND --help explains a command, and mesh help all lists every one.")
}
