package testenv_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestExtractCodeBlocks(t *testing.T) {
	t.Parallel()
	page := filepath.Join(t.TempDir(), "page.md")
	text := "# A page\n\n    one\n    two\n\nWords.\n\n    [three]\n      four\n\n```text\n    output\n```\n"
	if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	blocks, err := testenv.CodeBlocks(page)
	if want := []string{"one\ntwo\n", "[three]\n  four\n"}; err != nil || !slices.Equal(blocks, want) {
		t.Errorf("blocks = %q, %v; want %q", blocks, err, want)
	}
	if typed, err := testenv.CodeBlockFrom(page, "tw"); err != nil || typed != "two\n" {
		t.Errorf("prefix tw: got %q, %v; want the line two", typed, err)
	}
	if typed, err := testenv.CodeBlockFrom(page, "our"); err == nil {
		t.Errorf("prefix our: got %q, want an error", typed)
	}
}
