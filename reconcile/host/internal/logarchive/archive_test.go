package logarchive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// node is an archive with an engine whose logs are in memory.
type node struct {
	*Archive
	t      testing.TB
	lines  map[string][]Line
	now    time.Time
	tick   time.Duration
	secret string
	full   bool
	served int    // lines that the engine has returned
	onRead func() // runs once, before the next read
}

func newNode(t testing.TB, moduleBytes int64) *node {
	n := &node{t: t, lines: map[string][]Line{}, now: time.Unix(1_700_000_000, 1), tick: time.Millisecond, secret: "hunter22"}
	n.Archive = Open(Config{
		Dir: t.TempDir(), ModuleBytes: moduleBytes, Engine: n, HasRoom: func() bool { return !n.full },
		Redact: func(_, line string) string { return strings.ReplaceAll(line, n.secret, "[redacted]") },
	})
	return n
}

func (n *node) Logs(ctx context.Context, id string, _ time.Time, tail int, onLine func(time.Time, string)) error {
	return n.CompleteLines(ctx, id, tail, onLine)
}

func (n *node) CompleteLines(_ context.Context, id string, tail int, onLine func(time.Time, string)) error {
	lines := n.lines[id]
	if hook := n.onRead; hook != nil {
		n.onRead = nil
		hook()
	}
	if tail > 0 {
		lines = lines[max(0, len(lines)-tail):]
	}
	for _, line := range lines {
		n.served++
		onLine(line.Time, line.Text)
	}
	return nil
}

func (n *node) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) write(c Container, lines ...string) {
	for _, text := range lines {
		n.now = n.now.Add(n.tick)
		n.lines[c.ID] = append(n.lines[c.ID], Line{Time: n.now, Text: text})
	}
}

func (n *node) store(c Container, lines ...string) {
	n.t.Helper()
	n.write(c, lines...)
	n.check(n.Copy(n.t.Context(), c))
}

func (n *node) restart() { n.Archive = Open(n.config) }

// want searches shop/web, unless q names a resource.
func (n *node) want(q Query, expression string, want ...string) Result {
	n.t.Helper()
	var err error
	q.Resource, q.MaxBytes = cmp.Or(q.Resource, web.Resource), cmp.Or(q.MaxBytes, 512<<10)
	q.Pattern, err = Compile(expression)
	n.check(err)
	found, err := n.Search(n.t.Context(), q)
	n.check(err)
	var got []string
	for _, line := range found.Lines {
		got = append(got, line.Text)
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("search for %q = %q, want %q", expression, got, want)
	}
	return found
}

var web = Container{ID: "a", Resource: "shop/web"}

func numbered(from, to int) (lines []string) {
	for i := from; i <= to; i++ {
		lines = append(lines, fmt.Sprint("line ", i))
	}
	return lines
}

func TestSearchSpansReleases(t *testing.T) {
	n := newNode(t, 1<<20)
	for i, line := range numbered(1, 11) {
		c := Container{ID: fmt.Sprint(i), Resource: web.Resource, Generation: int64(i + 1)}
		n.write(c, line)
		n.check(n.Finish(t.Context(), c))
	}
	clear(n.lines)
	n.restart()
	n.check(n.Trim(1<<20, n.now, nil))
	n.write(web, "line 12")
	all := n.want(Query{Existing: []Container{web}}, "", numbered(1, 12)...)
	if all.Cut || !all.Dropped.IsZero() || all.Lost != (Period{}) || all.Lines[0].Container.Generation != 1 {
		t.Errorf("result = %+v, want nothing missing, and generation 1 first", all)
	}
	n.want(Query{}, "(?i)^LINE (1|3)$", "line 1", "line 3")
	n.want(Query{Period: Period{all.Lines[2].Time, all.Lines[4].Time}}, "", numbered(3, 5)...)
	if n.want(Query{MaxLines: 2}, "", numbered(10, 11)...).Cut || !n.want(Query{MaxBytes: 40}, "", numbered(10, 11)...).Cut {
		t.Error("want Cut for the limit on bytes, and not for that on lines")
	}
}

func TestCopyStoresEachLineOnce(t *testing.T) {
	for name, tick := range map[string]time.Duration{"distinct times": time.Millisecond, "one whole second": 0, "a clock that runs back": -1} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1<<20)
			n.now, n.tick = n.now.Truncate(time.Second), tick
			for _, lines := range [][]string{numbered(1, 3), nil, numbered(4, 40), numbered(41, 1500)} {
				n.store(web, lines...)
				n.restart()
			}
			want := numbered(1, 1500)
			if tick < 0 {
				slices.Reverse(want)
			}
			n.want(Query{Existing: []Container{web}}, "", want...)
		})
	}
}

func TestFinishReadsOnlyTheEndOfALongLog(t *testing.T) {
	n := newNode(t, 8<<20)
	n.store(web, numbered(1, 50_000)...)
	n.write(web, "last")
	n.served = 0
	n.check(n.Finish(t.Context(), web))
	if found := n.want(Query{}, "last|line 1$", "line 1", "last"); n.served > 1000 || found.Lost != (Period{}) {
		t.Errorf("read %d lines and lost %v, want at most 1000 and none", n.served, found.Lost)
	}
}

func TestAnOvertakenCopyWritesNothing(t *testing.T) {
	n := newNode(t, 1<<20)
	n.write(web, "once")
	n.onRead = func() { n.check(n.Finish(t.Context(), web)) }
	if err := n.Copy(t.Context(), web); !errors.Is(err, context.Canceled) {
		t.Errorf("Copy = %v, want it cancelled", err)
	}
	n.want(Query{}, "", "once")

	next := Container{ID: "b", Resource: web.Resource}
	n.write(next, "never")
	n.onRead = func() { n.check(n.DeleteModules(func(string) bool { return true })) }
	_ = n.Copy(t.Context(), next)
	if left, _ := os.ReadDir(n.config.Dir); len(left) > 0 {
		t.Errorf("files after the module's deletion = %v, want none", left)
	}
}

func TestAFloodEvictsOnlyItsOwnModule(t *testing.T) {
	const limit = 3 << 20
	n := newNode(t, limit)
	quiet := Container{ID: "q", Resource: "blog/web"}
	n.store(quiet, "first")
	n.store(web, "first")
	n.store(web, append(slices.Repeat([]string{strings.Repeat("x", 1000)}, 8000), "last")...)
	if size := files.DirectorySize(filepath.Join(n.config.Dir, "shop")); size > limit+64<<10 {
		t.Errorf("size = %d, want at most %d and the indexes", size, limit)
	}
	n.restart()
	if n.want(Query{}, "first|last", "last").Dropped.IsZero() {
		t.Error("the dropped lines are not reported")
	}
	for _, found := range []Result{n.want(Query{Resource: quiet.Resource}, "", "first"), n.want(Query{From: n.now}, "", "last")} {
		if !found.Dropped.IsZero() {
			t.Errorf("dropped = %v, want none for a complete result", found.Dropped)
		}
	}
	n.check(n.Trim(limit, n.now.Add(MaxAge+time.Hour), []Container{web, quiet}))
	if n.want(Query{Resource: quiet.Resource, Existing: []Container{quiet}}, "").Dropped.IsZero() {
		t.Error("the expired line is not reported")
	}
	n.check(n.Finish(t.Context(), quiet))
	n.check(n.Trim(limit, n.now.Add(MaxAge+time.Hour), nil))
	if left := n.Resources("blog"); len(left) > 0 {
		t.Errorf("resources = %v, want none once their containers and lines are gone", left)
	}
}

func TestLostLinesAreReported(t *testing.T) {
	for name, lose := range map[string]func(*node){
		"the engine rotates its log": func(n *node) { clear(n.lines); n.store(web, "later") },
		"a flood precedes a deploy":  func(n *node) { n.write(web, numbered(1, 20_000)...); n.check(n.Finish(n.t.Context(), web)) },
		"the disk is nearly full":    func(n *node) { n.full = true; _ = n.Finish(n.t.Context(), web) },
		"a container is removed":     func(n *node) { n.check(n.Trim(1<<20, n.now, nil)) },
		"the power fails":            func(n *node) { n.store(web); n.check(os.Truncate(filepath.Join(n.config.Dir, "shop", "a.1"), 30)) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1<<20)
			n.store(web, "kept")
			n.write(web, "lost")
			at := n.now
			lose(n)
			n.restart()
			if lost := n.want(Query{}, "kept|lost", "kept").Lost; lost.To.IsZero() || !lost.Contains(at) {
				t.Errorf("lost = %v, want it to contain %v", lost, at)
			}
		})
	}
}

func TestSearchConfirmsNoSecret(t *testing.T) {
	n := newNode(t, 1<<20)
	n.store(web, "old hunter22", "later swordfish")
	n.secret = "swordfish"
	n.write(web, "new swordfish")
	q := Query{Existing: []Container{web}}
	n.want(q, "", "old [redacted]", "later [redacted]", "new [redacted]")
	n.want(q, "hunt|sword")
	n.want(q, "later", "later [redacted]")
	for _, guess := range []string{"sword", "wrong"} {
		n.want(q, guess+"|redacted", "old [redacted]", "new [redacted]")
	}
}

func TestSearchIgnoresColours(t *testing.T) {
	const line = "\x1b[1;31merror\x1b[0m: status=\x1b[33m503\x1b[0m"
	for name, test := range map[string]struct {
		expression string
		want       []string
	}{
		"literal":    {"error: ", []string{line}},
		"any case":   {"(?i)ERROR: S", []string{line}},
		"anchors":    {"^error.*503$", []string{line}},
		"class":      {"status=[45]", []string{line}},
		"no literal": {`^\w{5}\W`, []string{line}},
		"the code":   {"31m", nil},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 1<<20)
			n.write(web, "ok", line, "\x1b[32mok\x1b[0m")
			n.want(Query{Existing: []Container{web}}, test.expression, test.want...)
			n.store(web)
			n.want(Query{}, test.expression, test.want...)
		})
	}
	t.Run("a later secret", func(t *testing.T) {
		n := newNode(t, 1<<20)
		n.store(web, line+" \x1bswordfish")
		n.secret = "swordfish"
		n.want(Query{}, "error: ", line+" \x1b"+Redacted)
		n.want(Query{}, "sword|dacted")
	})
}
