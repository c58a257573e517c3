package flaghelp

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestHelpPrintsValuesOnlyForSwitchesThatAreOn(t *testing.T) {
	root := &cobra.Command{Use: "mesh"}
	yes := root.PersistentFlags().BoolP("yes", "y", false, "confirm")
	push := &cobra.Command{Use: "push", Run: func(*cobra.Command, []string) {}}
	push.Flags().Bool("behind", false, "select")
	push.Flags().Bool("wait", true, "block")
	root.AddCommand(push)
	var help strings.Builder
	root.SetOut(&help)
	root.SetArgs([]string{"push", "--help"})
	if err := Install(root).Execute(); err != nil {
		t.Fatal(err)
	}

	got := strings.Join(strings.Fields(help.String()), " ")
	for _, want := range []string{"--behind select -h, --help help", "--wait[=true|false] block (default true)", "-y, --yes confirm"} {
		if !strings.Contains(got, want) {
			t.Errorf("help = %q, want %q in it", got, want)
		}
	}
	if err := push.ParseFlags([]string{"--yes"}); err != nil || !*yes {
		t.Errorf("after the help, --yes = %t, %v; want true", *yes, err)
	}
}
