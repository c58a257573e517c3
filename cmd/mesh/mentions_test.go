package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
)

var (
	// A page quotes a command as code, or shows it after a prompt.
	pageMention = regexp.MustCompile("`mesh\\s([^`]+)`|(?m:^[$] mesh (.+))")
	// A message introduces a command with punctuation or a word that cannot precede the noun "mesh".
	hintMention = regexp.MustCompile("(?:^|[`'(]|[:;,] |\\b(?:[Rr]un|use|with|then|and|or|see|check|until) )mesh ([^`',;:()\n]+)")
	commandEnd  = regexp.MustCompile(`\s(--|\||&&|#|mesh\S*|and|or|then|shows|lists|manages)\s|\.(\s|$)`)
	commandWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flagWord    = regexp.MustCompile(`^(--?)([a-z][a-z0-9-]*)(=|$)`)
	// These follow "mesh" in a sentence, in names and in the command of the example plugin.
	notACommand = regexp.MustCompile(`^(then|controller|provisioner|roles|visit)\b`)
)

// A mention in prose may omit arguments and values, so this checks only names. TestHelp and
// TestDocsUseExistingCommandsAndFlags parse the complete examples.
func TestPagesAndHintsMentionExistingCommandsAndFlags(t *testing.T) {
	t.Parallel()
	root := rootCommand(&cli.App{})
	checked := map[*regexp.Regexp]int{}
	check := func(path, text string, pattern *regexp.Regexp) {
		for _, match := range pattern.FindAllStringSubmatch(text, -1) {
			mention := strings.Join(match[1:], "")
			if notACommand.MatchString(mention) {
				continue
			}
			checked[pattern]++
			if err := checkMention(root, mention); err != nil {
				t.Errorf("%s: %q: %v", path, match[0], err)
			}
		}
	}
	const repository = "../.."
	err := filepath.WalkDir(repository, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch name := entry.Name(); {
		case path == repository:
		case entry.IsDir() && (name[0] == '.' || slices.Contains([]string{"dist", "node_modules", "testdata", "test", "e2e"}, name)):
			return fs.SkipDir
		case strings.HasSuffix(name, ".md"):
			text, err := os.ReadFile(path)
			check(path, string(text), pageMention)
			return err
		case strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"):
			for _, text := range stringsAboutMesh(t, path) {
				check(path, text, hintMention)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if checked[pageMention] < 300 || checked[hintMention] < 300 {
		t.Errorf("checked %d mentions in pages and %d in hints, want at least 300 of each", checked[pageMention], checked[hintMention])
	}
}

func TestCheckMentionRefusesUnknownNames(t *testing.T) {
	t.Parallel()
	root := rootCommand(&cli.App{})
	for _, mention := range []string{"depoly shop", "node lsit", "deploy %s --replcias 3", "exec -iz shop"} {
		if checkMention(root, mention) == nil {
			t.Errorf("mesh %s was accepted, want an error", mention)
		}
	}
}

// checkMention checks the command and the flags in the text that follows "mesh".
func checkMention(root *cobra.Command, text string) error {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	command, rest, err := root.Find(strings.Fields(commandEnd.Split(text, 2)[0]))
	if err != nil {
		return err
	}
	takesArguments := command != root && strings.Contains(command.Use, " ")
	if command.HasSubCommands() && !takesArguments && len(rest) > 0 && commandWord.MatchString(rest[0]) {
		return cmdline.UnknownCommandError(command, rest[0])
	}
	command.InitDefaultHelpFlag() // also adds the inherited flags
	unknownShorthand := func(letter rune) bool { return command.Flags().ShorthandLookup(string(letter)) == nil }
	for _, word := range rest {
		flag := flagWord.FindStringSubmatch(word)
		if flag == nil {
			continue
		}
		if (flag[1] == "--" && command.Flag(flag[2]) == nil) || (flag[1] == "-" && strings.ContainsFunc(flag[2], unknownShorthand)) {
			return fmt.Errorf("%s has no flag %s", command.CommandPath(), word)
		}
	}
	return nil
}

// stringsAboutMesh returns a Go file's string literals and concatenations that contain the word "mesh". It omits map keys,
// because those of guesses are mistaken commands.
func stringsAboutMesh(t *testing.T, path string) (texts []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	keys := map[ast.Node]bool{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.KeyValueExpr:
			keys[node.Key] = true
		case *ast.IndexExpr:
			keys[node.Index] = true
		}
		text := concatenatedText(node)
		if keys[node] || !strings.Contains(text, "mesh ") {
			return true
		}
		texts = append(texts, text)
		return false
	})
	return texts
}

// concatenatedText returns the value of a string expression, with X for each part that is not a literal.
func concatenatedText(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(node.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if node.Op == token.ADD {
			return concatenatedText(node.X) + concatenatedText(node.Y)
		}
	}
	return "X"
}
