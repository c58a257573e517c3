package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// firstScreen lists the commands of `mesh --help`, in the order of use. A name without a command is left out.
var firstScreen = []struct {
	title    string
	commands [][2]string // name and summary
}{
	{"Get started", [][2]string{
		{"setup", "Install a mesh on a server, or add a server to it"},
		{"launch", "Deploy a directory, repository or image, and print its address"},
		{"deploy", "Build and release a module's newest commit"},
		{"config", "Set a module's environment variables"},
		{"domain", "Add host names to a module"},
	}},
	{"See what runs", [][2]string{
		{"status", "Show what is healthy and what is not"},
		{"logs", "Print a module's output"},
		{"why", "Explain a module's state and suggest the next step"},
		{"history", "List a module's releases"},
		{"dashboard", "Open the dashboard"},
	}},
	{"Operate", [][2]string{
		{"rollback", "Return to an earlier release"},
		{"scale", "Change the number of processes or replicas"},
		{"restart", "Restart a module; see also stop and start"},
		{"exec", "Run a command or a shell in a container"},
		{"backup", "Back up and restore data"},
		{"rm", "Remove a module"},
	}},
}

// addShortHelp limits the root's help to one screen, and moves the complete one to `mesh help all`.
func addShortHelp(root *cobra.Command) {
	completeHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd == root {
			printFirstScreen(root)
		} else {
			completeHelp(cmd, args)
		}
	})
	root.InitDefaultHelpCmd()
	help := findSubcommand(root, "help")
	helpOnCommand := help.Run
	help.Run = func(cmd *cobra.Command, args []string) {
		if !slices.Equal(args, []string{"all"}) {
			helpOnCommand(cmd, args)
			return
		}
		root.InitDefaultHelpFlag()
		root.InitDefaultVersionFlag()
		completeHelp(root, nil)
	}
}

func printFirstScreen(root *cobra.Command) {
	w := root.OutOrStdout()
	fmt.Fprint(w, "Build applications (modules) from git and run them on your own machines.\n\n")
	for _, group := range firstScreen {
		fmt.Fprintln(w, group.title+":")
		for _, command := range group.commands {
			if findSubcommand(root, command[0]) != nil {
				fmt.Fprintf(w, "  %-10s %s\n", command[0], command[1])
			}
		}
	}
	fmt.Fprintln(w, "\nmesh COMMAND --help explains a command, and mesh help all lists every one.")
}
