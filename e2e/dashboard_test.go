package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// browser is a Chromium that has signed in to the shared mesh's dashboard.
type browser struct {
	t   *testing.T
	ctx context.Context
}

// openDashboard runs Chromium in a network namespace of its own, because it aborts its requests whenever a container starts beside
// it. The ports of the controller and the ingress are forwarded there.
func openDashboard(t *testing.T, l testMesh) browser {
	link, err := url.Parse(l.mustRun("mesh", "dashboard", "--print"))
	if err != nil {
		t.Fatal(err)
	}
	network := testenv.StartUnconnectedNeighbour(t)
	for _, port := range []string{link.Port(), strconv.Itoa(httpsPort)} {
		listener, err := network.Listen(t.Context(), "127.0.0.1:"+port)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		go forwardConnections(listener, "127.0.0.1:"+port)
	}
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v; scripts/deps installs it", err)
	}
	ctx, cancelAllocator := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.IgnoreCertErrors, chromedp.WSURLReadTimeout(waitTimeout),
		chromedp.Flag("disable-quic", true), chromedp.Flag("no-proxy-server", true),
		chromedp.ModifyCmdFunc(func(cmd *exec.Cmd) {
			inside := network.Command(t.Context(), path, cmd.Args[1:]...)
			cmd.Path, cmd.Args, cmd.SysProcAttr = inside.Path, inside.Args, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		}),
	)...)
	ctx, cancelTab := chromedp.NewContext(ctx)
	t.Cleanup(func() { cancelTab(); cancelAllocator() })
	if err := chromedp.Do(ctx); err != nil { // the browser lives as long as the context of the first call
		t.Fatalf("start Chromium: %v", err)
	}
	b := browser{t, ctx}
	link.Host = "127.0.0.1:" + link.Port()
	b.do(chromedp.Navigate(link.String()))
	b.follow("#confirm")
	return b
}

func forwardConnections(listener net.Listener, address string) {
	for {
		inside, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer inside.Close()
			outside, err := net.Dial("tcp", address)
			if err != nil {
				return // the browser reports it
			}
			go func() { _, _ = io.Copy(outside, inside); _ = outside.Close() }()
			_, _ = io.Copy(inside, outside)
		}()
	}
}

func (b browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatalf("%v; the page shows:\n%s", err, b.text())
	}
}

// read returns the value of an expression, or "" while the browser navigates.
func (b browser) read(expression string) string {
	value, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](expression))
	return value
}

func (b browser) text() string { return b.read(`document.body.innerText`) }

// follow clicks a link or button, and checks that the next page has no secret.
func (b browser) follow(selector string) {
	b.t.Helper()
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.RunResponse(ctx, chromedp.Click(chromedp.CSS(selector)))
		return err
	}))
	if source := b.read(`location.href + document.documentElement.outerHTML`); strings.Contains(source, "canary") {
		b.t.Errorf("the page after %s has a secret:\n%s", selector, source)
	}
}

// fill types into fields. pairs holds their names and values.
func (b browser) fill(pairs ...string) {
	b.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		b.do(chromedp.SendKeys(chromedp.CSS(fmt.Sprintf("[name=%q]", pairs[i])), pairs[i+1]))
	}
}

func (b browser) openNewApplication(path string) {
	b.t.Helper()
	b.do(chromedp.Navigate(b.read(`location.origin`) + "/?q="))
	b.follow("#new")
	b.follow(`.tabs a[href="` + path + `"]`)
}

// launch confirms a plan, reloads its progress, and returns the text of the page that the final link leads to.
func (b browser) launch() string {
	b.t.Helper()
	b.follow("#confirm")
	b.do(chromedp.Reload())
	state := ""
	testenv.Eventually(b.t, 3*waitTimeout, "the launch ends", func() bool {
		state = b.read(`document.getElementById("state").innerText`)
		return state != "" && state != "running"
	}, b.text)
	progress := b.read(`location.href`)
	if state != "succeeded" || strings.Contains(b.text(), "canary") {
		b.t.Fatalf("state = %s, want succeeded and no secret:\n%s", state, b.text())
	}
	b.follow("#address")
	answer := b.text()
	b.do(chromedp.Navigate(progress))
	return strings.TrimSpace(answer)
}

// serveRepository commits a directory, and returns its URL on the built-in git server.
func (l testMesh) serveRepository(name, dir string) string {
	l.mustRun("sh", "-ec", `git init -q --bare -b main "$1"; cd "$2"; git init -q -b main; git add .; git commit -qm first; git push -q "$1" main`,
		"sh", filepath.Join(shared.repositories, name+".git"), dir)
	return shared.gitURL + "/" + name + ".git"
}

const (
	greeterDockerfile = "FROM busybox:1.35\nCOPY serve /\nEXPOSE 8000\nSTOPSIGNAL SIGKILL\nCMD [\"sh\", \"/serve\"]\n"
	// greeterScript serves the length of a secret, which must not be on any page.
	greeterScript  = "mkdir /www; echo hello ${#TOKEN} >/www/index.html; exec busybox httpd -f -p 8000 -h /www\n"
	greeterCompose = `services:
  web:
    build: .
    ports: ["8000:8000"]
    environment: {TOKEN: "${TOKEN:?}"}
    volumes: ["/etc/passwd:/node-users:ro"]
`
)

func TestLongBrowserLaunchesFromEachKindOfSource(t *testing.T) {
	l, dir := meshWithIngress(t), t.TempDir()
	files := fstest.MapFS{"Dockerfile": {Data: []byte(greeterDockerfile)}, "serve": {Data: []byte(greeterScript)}, "compose.yaml": {Data: []byte(greeterCompose)}}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	repository, b := l.serveRepository("greeter", dir), openDashboard(t, l)
	wantAnswer := func(want string) {
		t.Helper()
		if got := b.launch(); got != want {
			t.Errorf("answer = %q, want %q", got, want)
		}
	}

	b.openNewApplication("/new")
	b.fill("url", repository)
	b.follow("#review")
	b.fill("variable-TOKEN", "canary-1")
	b.do(chromedp.Click(chromedp.CSS(`[name^="grant-"]`)))
	wantAnswer("hello 8")

	archive := filepath.Join(t.TempDir(), "greeter.tar")
	l.mustRun("docker", "save", "-o", archive, l.listContainers("greeter")[0].Config.Image)
	l.mustRun("mesh", "registry", "import", archive, "local.mesh/greeting:1")
	b.openNewApplication("/new/image")
	b.fill("image", "local.mesh/greeting:1", "variables", "TOKEN=canary-22")
	b.follow("#review")
	wantAnswer("hello 9")

	// A pasted file takes the first module over.
	b.openNewApplication("/new/compose")
	b.fill("name", "greeter", "compose", `services:
  web:
    image: local.mesh/greeting:1
    command: [sh, /serve, canary-argument]
    ports: ["8000:8000"]
    environment: [TOKEN=canary-333]
`)
	b.follow("#review")
	b.fill("typed", "greeter")
	wantAnswer("hello 10")
	b.follow("#module")
	for _, page := range []string{`.tabs a[href$="/settings"]`, `.tabs a[href$="/releases"]`, `nav a[href="/events"]`, `nav a[href="/audit"]`} {
		b.follow(page)
	}
	if grants := l.mustRun("mesh", "module", "grants", "greeter"); !strings.Contains(grants, "no grants") {
		t.Errorf("grants after the takeover = %s, want none", grants)
	}
	l.mustRun("mesh", "rm", "greeter", "-y")
	l.mustRun("mesh", "rm", "greeting", "-y")
}
