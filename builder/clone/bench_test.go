package clone_test

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// generateHistory creates a git history. The first commit adds equally sized files, half of them
// compressible. Each later commit changes one file.
func generateHistory(repo *testenv.Repo, files, size, commits int) {
	random := rand.New(rand.NewPCG(1, 2))
	content := make([]byte, size)
	repo.Import(func(stream *bufio.Writer) {
		write := func(file int) {
			for i := range content {
				content[i] = byte(random.Uint32())
			}
			if file%2 == 0 {
				for i := range content {
					content[i] = "etaoin shrdlu\n"[content[i]%14]
				}
			}
			fmt.Fprintf(stream, "M 100644 inline d%d/e%d/f%d\ndata %d\n%s\n", file%50, file%500, file, size, content)
		}
		for commit := range commits {
			writeCommit(stream, commit)
			if commit > 0 {
				write(commit % files)
				continue
			}
			for file := range files {
				write(file)
			}
		}
	})
	repo.Run("repack", "--quiet", "-a", "-d")
}

// benchmarkClone measures a child process that clones and packs a repository, using `git clone --depth 1` as
// the baseline.
func benchmarkClone(b *testing.B, repo *testenv.Repo) {
	url := repo.URL()
	var ours, gits testenv.Costs
	for b.Loop() {
		clone := testenv.Child(b, "clone", url, b.TempDir())
		clone.Env = append(clone.Env, "GOGC=33") // the garbage collector setting that mesh-builder uses
		ours.Measure(b, clone)
		git := exec.Command("git", "clone", "--quiet", "--depth", "1", url, filepath.Join(b.TempDir(), "clone"))
		git.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null"}
		gits.Measure(b, git)
	}
	ours.Report(b, "git", gits)
}

// BenchmarkCloneAndPack5000Files clones files of random bytes and letters, which are slower to decompress
// than source code.
func BenchmarkCloneAndPack5000Files(b *testing.B) {
	repo := testenv.Git(b)
	generateHistory(repo, 5000, 8<<10, 500)
	benchmarkClone(b, repo)
}

// BenchmarkCloneAndPackSource clones the first 5,000 files of Go's source tree (62 MB).
func BenchmarkCloneAndPackSource(b *testing.B) { benchmarkCloneGoSource(b, math.MaxInt64) }

// BenchmarkCloneAndPackSmallSource clones 40 MB of Go's source tree: 5,000 files, each under 256 KiB.
func BenchmarkCloneAndPackSmallSource(b *testing.B) { benchmarkCloneGoSource(b, 256<<10) }

func benchmarkCloneGoSource(b *testing.B, maxSize int64) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		b.Fatal(err)
	}
	repo := testenv.Git(b)
	if err := commitSourceTree(repo, filepath.Join(strings.TrimSpace(string(root)), "src"), maxSize, 5000, 500); err != nil {
		b.Fatal(err)
	}
	benchmarkClone(b, repo)
}

// commitSourceTree fills repo with the given numbers of files and commits. The first commit copies the files
// from dir, using only those smaller than maxSize bytes. Each later commit appends a line to one file.
func commitSourceTree(repo *testenv.Repo, dir string, maxSize int64, files, commits int) error {
	var names []string
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || len(names) == files {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Size() < maxSize {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		return err
	}
	repo.Import(func(stream *bufio.Writer) {
		write := func(name, more string) {
			content, readErr := os.ReadFile(name)
			err = errors.Join(err, readErr)
			fmt.Fprintf(stream, "M 100644 inline %s\ndata %d\n%s%s\n", strings.TrimPrefix(name, dir+"/"), len(content)+len(more), content, more)
		}
		writeCommit(stream, 0)
		for _, name := range names {
			write(name, "")
		}
		for i := 1; i < commits; i++ {
			writeCommit(stream, i)
			write(names[i], "// one more line\n")
		}
	})
	repo.Run("repack", "--quiet", "-a", "-d")
	return err
}

func writeCommit(stream *bufio.Writer, n int) {
	fmt.Fprintf(stream, "commit refs/heads/main\ncommitter Author <author@example.org> %d +0000\ndata 1\nx\n", 1_700_000_000+n)
}

// BenchmarkCloneAndPack750MB clones a git packfile of about 600 MB, which is 750 MB uncompressed.
func BenchmarkCloneAndPack750MB(b *testing.B) {
	repo := testenv.Git(b)
	generateHistory(repo, 750, 1<<20, 2)
	benchmarkClone(b, repo)
}
