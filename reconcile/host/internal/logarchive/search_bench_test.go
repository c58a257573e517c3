package logarchive

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// BenchmarkSearch compares a search of 100 MB from ten releases with grep on the same text, in one file and without times.
func BenchmarkSearch(b *testing.B) {
	const maxRatio, maxAllocated = 3, 16 << 20
	n, random := newNode(b, 128<<20), rand.New(rand.NewPCG(1, 1))
	var text bytes.Buffer
	for release := 1; release <= 10; release++ {
		c := Container{ID: fmt.Sprint(release), Resource: web.Resource}
		for line := `level=error msg="timeout: no invoices table" status=503`; text.Len() < release*10_000_000; {
			n.write(c, line)
			text.WriteString(line + "\n")
			line = fmt.Sprintf(`level=info msg="request served" method=GET path=/%s/%d status=200 duration=%dms request_id=%016x`,
				[]string{"orders", "invoices", "products", "users"}[random.IntN(4)], random.IntN(100_000), random.IntN(900), random.Uint64())
		}
		n.store(c)
		clear(n.lines)
	}
	plain := filepath.Join(b.TempDir(), "log")
	n.check(os.WriteFile(plain, text.Bytes(), 0o600))
	for _, test := range []struct{ name, expression string }{
		{"word", "timeout"}, {"phrase", "no invoices table"}, {"any-case", "(?i)Timeout"}, {"alternatives", "error|panic|fatal"},
		{"expression", "status=5[0-9]+"}, {"common-prefix", "status=[45][0-9]+"}, {"no-literal", "[a-z]{7}[:;]"},
	} {
		b.Run(test.name, func(b *testing.B) {
			args := []string{"-E", test.expression, plain}
			if rest, fold := strings.CutPrefix(test.expression, "(?i)"); fold {
				args = []string{"-Ei", rest, plain}
			}
			var ours, theirs time.Duration
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for b.Loop() {
				started := time.Now()
				pattern, _ := Compile(test.expression)
				found, err := n.Search(b.Context(), Query{Resource: web.Resource, Pattern: pattern, MaxBytes: 512 << 10})
				ours += time.Since(started)
				grep := exec.Command("grep", args...)
				grep.Env, started = []string{"LC_ALL=C"}, time.Now()
				out, grepErr := grep.Output()
				theirs += time.Since(started)
				if want := bytes.Count(out, []byte("\n")); err != nil || grepErr != nil || len(found.Lines) != want {
					b.Fatalf("found %d lines (%v), and grep %d (%v)", len(found.Lines), err, want, grepErr)
				}
			}
			runtime.ReadMemStats(&after)
			ratio, allocated := ours.Seconds()/theirs.Seconds(), float64(after.TotalAlloc-before.TotalAlloc)/float64(b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1000*ours.Seconds()/float64(b.N), "ms")
			b.ReportMetric(ratio, "of-grep")
			b.ReportMetric(allocated/(1<<20), "MiB-allocated")
			if ratio > maxRatio || allocated > maxAllocated {
				b.Errorf("took %.1f times as long as grep and allocated %.0f bytes, want at most %d and %d", ratio, allocated, maxRatio, maxAllocated)
			}
		})
	}
}
