package dashboard_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

var screenshots = flag.String("screenshots", "", "directory in which the browser test saves each page at both widths and in both themes")

// browserTimeout bounds the whole browser test, on a slow machine.
const browserTimeout = 10 * time.Minute

type browser struct {
	t    *testing.T
	ctx  context.Context
	base string // the controller's URL
	axe  string // source of axe-core
	// refused is set once a test expects an error status, which Chromium logs.
	refused atomic.Bool
}

// newBrowser serves handler to a new Chromium, and fails the test if a page logs an error or a warning.
//
// Both ends are in a network namespace of their own. Chromium aborts its requests whenever a network interface
// changes, and other tests start containers.
func newBrowser(t *testing.T, handler http.Handler) *browser {
	network := testenv.StartUnconnectedNeighbour(t)
	listener, err := network.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, EnableHTTP2: true, Config: &http.Server{Handler: handler, ReadHeaderTimeout: testenv.Timeout}}
	server.StartTLS()
	t.Cleanup(server.Close)
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v; scripts/deps installs it", err)
	}
	ctx, cancelTimeout := context.WithTimeout(context.Background(), browserTimeout)
	// The defaults disable background networking. chromedp disables the sandbox only for root.
	ctx, cancelAllocator := chromedp.NewExecAllocator(ctx, append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.IgnoreCertErrors,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.ModifyCmdFunc(func(cmd *exec.Cmd) {
			inside := network.Command(ctx, path, cmd.Args[1:]...)
			cmd.Path, cmd.Args, cmd.SysProcAttr = inside.Path, inside.Args, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		}),
	)...)
	ctx, cancelTab := chromedp.NewContext(ctx)
	var reading sync.WaitGroup
	t.Cleanup(func() { cancelTab(); cancelAllocator(); cancelTimeout(); reading.Wait() })
	b := &browser{t: t, ctx: ctx, base: server.URL, axe: installAxe(t)}
	if err := chromedp.Do(ctx); err != nil { // the browser lives as long as the context of the first call
		t.Fatalf("start Chromium: %v", err)
	}
	b.resize(desktopWidth)
	messages := chromedp.Console(ctx)
	reading.Go(func() {
		for message, err := range messages {
			if err == nil && !b.refused.Load() && (message.Type == chromedp.ConsoleError || message.Type == chromedp.ConsoleWarning || message.IsException()) {
				t.Errorf("console: %s (%s)", message, message.URL)
			}
		}
	})
	return b
}

func installAxe(t *testing.T) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/tools")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), browserTimeout)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = dir
	if out, err := npm.CombinedOutput(); err != nil {
		t.Fatalf("npm ci: %v\n%s", err, out)
	}
	source, err := os.ReadFile(filepath.Join(dir, "node_modules/axe-core/axe.min.js"))
	if err != nil {
		t.Fatal(err)
	}
	return string(source)
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testenv.Timeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatalf("%v; the page shows:\n%s", err, b.text())
	}
}

func evaluate[T any](b *browser, expression string) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		b.t.Fatalf("evaluate %.80s: %v", expression, err)
	}
	return value
}

// text returns the page's text, or "" while the browser navigates.
func (b *browser) text() string {
	text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`document.readyState === "complete" ? document.body.innerText : ""`))
	return text
}

func (b *browser) visit(path string) {
	b.t.Helper()
	b.do(chromedp.Navigate(b.base + path))
}

// follow clicks a link or button and waits for the next page.
func (b *browser) follow(selector string) {
	b.t.Helper()
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.RunResponse(ctx, chromedp.Click(chromedp.CSS(selector)))
		return err
	}))
}

// await waits until the page shows a text, without reloading it.
func (b *browser) await(text string) {
	b.t.Helper()
	testenv.Eventually(b.t, testenv.Timeout, fmt.Sprintf("the page shows %q", text), func() bool { return strings.Contains(b.text(), text) }, b.text)
}

const desktopWidth, phoneWidth = 1280, 390

func (b *browser) resize(width int64) { b.do(chromedp.EmulateViewport(width, 800)) }

// inspect checks the page's accessibility and that it fits the window. By default it covers two combinations of
// width and theme, because each takes up to a second.
func (b *browser) inspect(name string) {
	b.t.Helper()
	evaluate[bool](b, b.axe+"; true")
	for _, look := range []struct {
		width   int64
		theme   string
		checked bool
	}{{phoneWidth, "light", false}, {phoneWidth, "dark", true}, {desktopWidth, "dark", false}, {desktopWidth, "light", true}} {
		if !look.checked && *screenshots == "" {
			continue
		}
		b.resize(look.width)
		evaluate[string](b, `document.documentElement.dataset.theme = "`+look.theme+`"`)
		label := fmt.Sprintf("%s-%d-%s", name, look.width, look.theme)
		for _, violation := range evaluate[[]string](b, findViolations) {
			b.t.Errorf("%s: %s", label, violation)
		}
		if excess := evaluate[int](b, `document.documentElement.scrollWidth - innerWidth`); excess > 0 {
			b.t.Errorf("%s: the page is %d pixels wider than the window", label, excess)
		}
		if *screenshots != "" {
			b.saveScreenshot(label)
		}
	}
}

// findViolations disables preloading, with which axe would fetch the style sheets again.
const findViolations = `axe.run({ preload: false, resultTypes: ["violations"] }).then((result) => result.violations
  .filter((v) => v.impact === "serious" || v.impact === "critical")
  .map((v) => v.id + ": " + v.nodes[0].html + ": " + v.nodes[0].failureSummary))`

func (b *browser) saveScreenshot(name string) {
	image, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.WriteFile(filepath.Join(*screenshots, name+".png"), image, 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}
