package manual

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// newTestTree returns a program whose only runnable command is "tool node add NAME".
func newTestTree(short, example string) *cobra.Command {
	add := &cobra.Command{Use: "add NAME", Short: short, Example: example, Args: cobra.ExactArgs(1), Run: func(*cobra.Command, []string) {}}
	add.Flags().String("reason", "", "")
	node := &cobra.Command{Use: "node", Short: "Manage nodes"}
	node.AddCommand(add)
	root := &cobra.Command{Use: "tool", Short: "Manage machines"}
	root.AddCommand(node)
	return root
}

func TestValidateHelp(t *testing.T) {
	for _, tt := range []struct{ name, short, example, wantErr string }{
		{"valid", "Add a node", "  cd /tmp\n  tool node add n1 --reason 'new rack' > out.txt", ""},
		{"no verb", "A new node", "tool node add n1", "does not start with a verb"},
		{"no example", "Add a node", "", "no valid example"},
		{"misspelt program", "Add a node", "tol node add n1", "no valid example"},
		{"unknown command", "Add a node", "tool nodes add n1", "unknown command"},
		{"unknown subcommand", "Add a node", "tool node create n1", "unknown command"},
		{"unknown flag", "Add a node", "tool node add n1 --force", "unknown flag: --force"},
		{"missing argument", "Add a node", "tool node add", "accepts 1 arg"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			newRoot := func() *cobra.Command { return newTestTree(tt.short, tt.example) }
			err := validateHelp(newRoot(), newRoot)
			if (err == nil) != (tt.wantErr == "") || (err != nil && !strings.Contains(err.Error(), tt.wantErr)) {
				t.Errorf("validateHelp = %v, want error %q", err, tt.wantErr)
			}
		})
	}
}

func TestPageIncludesExamples(t *testing.T) {
	page := Page(newTestTree("Add a node", "  tool node add n1\n  tool node add n2"))
	if want := "Example:\n\n```sh\ntool node add n1\ntool node add n2\n```\n"; !strings.Contains(page, want) {
		t.Errorf("page = %q, want it to contain %q", page, want)
	}
}
