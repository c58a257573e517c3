package host_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func TestRunProcessOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.mustApply(n.appContainer("app/idle", "idle"))
		id := n.inspectContainer("app/idle").ID
		run := func(t *testing.T, p engine.Process) int {
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
			defer cancel()
			p.Command, p.Stderr = append([]string{"/app"}, p.Command...), cmp.Or(p.Stderr, io.Discard)
			code, err := n.engine.RunProcess(ctx, id, p)
			if err != nil {
				t.Errorf("run %q: %v", p.Command, err)
			}
			return code
		}
		noise := func() io.Reader { return rand.NewChaCha8([32]byte{}) }

		t.Run("both directions at once", func(t *testing.T) {
			const size = 16 << 20
			got, want := sha256.New(), sha256.New()
			fmt.Fprintln(want, "started [copy 42]")
			code := run(t, engine.Process{Command: []string{"copy", "42"}, Stdin: io.TeeReader(io.LimitReader(noise(), size), want), Stdout: got})
			if code != 42 || !bytes.Equal(got.Sum(nil), want.Sum(nil)) {
				t.Errorf("exit code = %d, checksum = %x; want 42 and %x", code, got.Sum(nil), want.Sum(nil))
			}
		})

		t.Run("input that ends in a detach key", func(t *testing.T) {
			for _, key := range []string{"\x10", "\x1e"} {
				var out bytes.Buffer
				run(t, engine.Process{Command: []string{"copy", "0"}, Stdin: strings.NewReader(key), Stdout: &out})
				if want := "started [copy 0]\n" + key; out.String() != want {
					t.Errorf("output = %q, want %q", &out, want)
				}
			}
		})

		t.Run("unread input", func(t *testing.T) {
			var out, stderr bytes.Buffer
			code := run(t, engine.Process{Command: []string{"exit", "3"}, Stdin: noise(), Stdout: &out, Stderr: &stderr})
			// Unread input resets Podman's connection to its container monitor. Podman may then drop the end of
			// the output, and reports the reset on stderr. Docker has no such connection.
			lossReported := strings.Contains(stderr.String(), "unixpacket") && strings.Contains(stderr.String(), "connection reset by peer")
			if code != 3 || (!strings.Contains(out.String(), "words before the end") && !lossReported) {
				t.Errorf("exit code = %d, stdout = %q, stderr = %q; want 3 and the last words", code, &out, &stderr)
			}
		})

		t.Run("terminal", func(t *testing.T) {
			var screen testenv.Buffer
			keys, keyboard := io.Pipe()
			defer keys.Close()
			resized, exited := make(chan stream.Size, 1), make(chan int, 1)
			go func() {
				defer keys.Close()
				exited <- run(t, engine.Process{
					Command: []string{"terminal"}, Stdin: keys, Stdout: &screen, Terminal: "vt220", Size: stream.Size{Rows: 30, Columns: 100}, Resized: resized,
				})
			}()
			await := func(text string) {
				testenv.Eventually(t, testenv.Timeout, "the terminal shows "+text, func() bool { return strings.Contains(screen.String(), text) }, screen.String)
			}
			await("vt220 has 30x100")
			resized <- stream.Size{Rows: 50, Columns: 132}
			await("vt220 has 50x132")
			io.WriteString(keyboard, "\x10") // Ctrl-P, which the engines' default detach keys would hold back
			await("^P")
			io.WriteString(keyboard, "\x03")
			if code := <-exited; code != 9 {
				t.Errorf("exit code after Ctrl-C = %d, want 9", code)
			}
		})

		t.Run("exit while the reader is stalled", func(t *testing.T) {
			output, stdout := io.Pipe()
			var running sync.WaitGroup
			defer running.Wait()
			defer output.Close()
			running.Go(func() {
				defer stdout.Close()
				run(t, engine.Process{Command: []string{"flood", "/printed"}, Stdout: stdout})
			})
			var printed int64
			eventually(t, "the program blocks and exits", func() bool {
				var out bytes.Buffer
				run(t, engine.Process{Command: []string{"cat", "/printed"}, Stdout: &out})
				fmt.Sscanf(out.String(), "started [cat /printed]\n%d", &printed)
				return printed > 0
			})
			time.Sleep(3 * time.Second) // the fault under test: a stall that outlasts the two seconds for which Docker retains output
			if got, _ := io.Copy(io.Discard, output); got < printed {
				t.Errorf("received %d bytes, want the %d that the program printed", got, printed)
			}
		})
	})
}
