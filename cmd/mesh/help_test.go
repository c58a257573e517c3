package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

func TestFirstHelpScreenFitsATerminal(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	root := &cobra.Command{Use: "mesh"}
	root.SetOut(&out)
	for _, group := range firstScreen {
		for _, command := range group.commands {
			root.AddCommand(&cobra.Command{Use: command[0]})
		}
	}
	printFirstScreen(root)
	if lines := strings.Count(out.String(), "\n"); lines > 23 {
		t.Errorf("the help has %d lines, want at most 23:\n%s", lines, &out)
	}
	for line := range strings.Lines(out.String()) {
		if len(line) > 80 {
			t.Errorf("line %q is wider than 80 columns", line)
		}
	}
}

func TestHelpIsShortAndHelpAllIsComplete(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	short := o.run("--help").wantExit(exitDone).wantStdout("\n  build ", "\n  plan ", "\n  push ", "\n  deploy ", "mesh help all").stdout
	for _, args := range [][]string{{"-y"}, {"-h"}, {"help"}} {
		if got := o.run(args...).wantExit(exitDone).stdout; got != short {
			t.Errorf("mesh %v prints:\n%s\nwant:\n%s", args, got, short)
		}
	}
	if strings.Contains(short, "audit") {
		t.Errorf("the first screen lists audit:\n%s", short)
	}
	all := o.run("help", "all").wantExit(exitDone).wantStdout("Exit codes: 0 done", "--context", "--version")
	for _, cmd := range rootCommand(&cli.App{}).Commands() {
		if cmd.IsAvailableCommand() {
			all.wantStdout("\n  " + cmd.Name() + " ")
		}
	}
	o.run("help", "deploy").wantExit(exitDone).wantStdout("--batch")
}

func TestOnlyHelpAllListsRareFlags(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	for path, names := range rareFlags {
		command := strings.TrimPrefix(path, "mesh ")
		short := o.run(strings.Fields(command + " --help")...).wantExit(exitDone).wantStdout("mesh help all " + command)
		all := o.run(strings.Fields("help all " + command)...).wantExit(exitDone)
		for _, name := range names {
			entry := regexp.MustCompile(`\n      --` + name + `[ \[]`)
			if !entry.MatchString(all.stdout) {
				t.Errorf("%s does not list --%s", all.command, name)
			}
			if entry.MatchString(short.stdout) {
				t.Errorf("%s lists --%s", short.command, name)
			}
		}
	}
}
