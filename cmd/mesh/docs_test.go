package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/buildwatch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/loop"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestDocsUseExistingCommandsAndFlags(t *testing.T) {
	t.Parallel()
	pages := []string{"../../README.md"}
	err := filepath.WalkDir("../../docs", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	checked := 0
	for _, page := range pages {
		for _, args := range documentedCommands(t, page) {
			checked++
			if err := parseCommandLine(args); err != nil {
				t.Errorf("%s: mesh %s: %v", page, strings.Join(args, " "), err)
			}
		}
	}
	if checked < 50 {
		t.Errorf("checked %d commands, want at least 50", checked)
	}
}

// documentedCommands returns the arguments of each mesh command in a page's indented code blocks.
func documentedCommands(t *testing.T, page string) (commands [][]string) {
	t.Helper()
	blocks, err := testenv.CodeBlocks(page)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(strings.Join(blocks, "")) {
		line, _, _ = strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "$ "), " #")
		for command := range strings.SplitSeq(strings.ReplaceAll(line, " && ", " | "), " | ") {
			if args, ok := strings.CutPrefix(command, "mesh "); ok {
				commands = append(commands, strings.Fields(args))
			}
		}
	}
	return commands
}

func parseCommandLine(args []string) error {
	command, rest, err := rootCommand(&cli.App{}).Find(args)
	if err != nil {
		return err
	}
	if command.HasSubCommands() && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
		return cmdline.UnknownCommandError(command, rest[0])
	}
	return command.ParseFlags(rest)
}

func TestQuickStartMatchesCLIOutput(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/getting-started/quick-start.md")
	if err != nil {
		t.Fatal(err)
	}
	const first, second = "ea1469637022", "c95e3d3fe123"
	now := time.Now()
	for command, show := range map[string]func(a *cli.App){
		"behind": func(a *cli.App) {
			loop.PrintOutOfDateModulesAndNodes(a, api.BehindOut{Catalogue: api.Catalogue{State: api.CatalogueOK}, Modules: []api.ModuleStatus{{
				Module: "page", Commit: second, BuiltFrom: first,
				Reasons: []api.Reason{{Message: "source changed from commit " + first + " to " + second}},
			}}})
		},
		"build": func(a *cli.App) {
			buildwatch.PrintBuildResult(a, api.Build{
				Module: "page", State: "built", Digest: "sha256:17fea922b8f2" + strings.Repeat("0", 52),
				Started: now, Ended: now.Add(2400 * time.Millisecond),
			})
		},
	} {
		var out bytes.Buffer
		show(&cli.App{Stdout: &out, Stderr: &out})
		if !strings.Contains(string(page), "```\n"+out.String()+"```") {
			t.Errorf("the quick start does not show the output of mesh %s:\n%s", command, &out)
		}
	}
}
