package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/mesh-control/mesh/internal/test/testrun/internal/affected"
)

// changedTier is the part of make test-all that the changes since options.base can affect.
const changedTier = "changed"

// findChangedTier returns the parts of [changedTier]. Those nearest to the changes are first, because they fail soonest.
func findChangedTier(ctx context.Context, o options, out io.Writer) ([]stage, error) {
	dir := cmp.Or(o.dir, ".")
	files, err := affected.ChangedFiles(ctx, dir, o.base)
	if err != nil {
		return nil, err
	}
	selected, err := affected.Select(os.DirFS(dir), module, files)
	if err != nil {
		return nil, fmt.Errorf("find the affected packages: %w", err)
	}
	fmt.Fprintf(out, "Files that differ from %s: %d\n", o.base, len(files))
	if len(selected.Unknown) > 0 {
		fmt.Fprintf(out, "Every package runs, because any test may depend on %s.\n", strings.Join(selected.Unknown, ", "))
	}
	part := func(name string, distance affected.Distance) stage {
		tests := mixedTests(func(dir string) bool {
			found, ok := selected.Packages[path.Clean(dir)]
			return ok && found == distance
		})
		return stage{name: name, tests: tests}
	}
	return []stage{
		part("changed packages'", affected.Changed), part("directly affected", affected.Direct), part("indirectly affected", affected.Indirect),
	}, nil
}
