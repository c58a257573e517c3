package clone_test

import (
	"bufio"
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// A large file is streamed from the fetch to the tar, and never held in memory.
func TestLongLargeFileIsClonedAndPackedInLittleMemory(t *testing.T) {
	t.Parallel()
	const size, maxMemory = 72 << 20, 64 << 20
	repo := testenv.Git(t)
	repo.Import(func(stream *bufio.Writer) {
		fmt.Fprintf(stream, "commit refs/heads/main\ncommitter Author <author@example.org> 1700000000 +0000\ndata 1\nx\n")
		fmt.Fprintf(stream, "M 100644 inline large\ndata %d\n", size)
		zeros := make([]byte, 1<<20)
		for range size / len(zeros) {
			_, _ = stream.Write(zeros)
		}
		_ = stream.WriteByte('\n')
	})
	cost := testenv.Measure(t, testenv.Child(t, "clone", repo.URL(), t.TempDir()))
	t.Logf("%d MiB of file, %.0f MiB of memory", size>>20, cost.MiB())
	if cost.Memory > maxMemory {
		t.Errorf("a %d MiB file used %.0f MiB of memory, want at most %d", size>>20, cost.MiB(), maxMemory>>20)
	}
}
