package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const rotaModule = `{
  "name": "rota",
  "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
  "resources": [
    {"id": "web", "type": "container", "artifact": "app", "routes": [{"port": 8000}]},
    {"id": "worker", "type": "container", "artifact": "app"}
  ]
}`

// download clicks a button, and returns the path of the file that the browser has saved under name.
func (b browser) download(selector, name string) string {
	dir := b.t.TempDir()
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{
			Behavior: cdpbrowser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir,
		})
		return err
	}), chromedp.Click(chromedp.CSS(selector)))
	path := filepath.Join(dir, name)
	testenv.Eventually(b.t, waitTimeout, "the browser saves "+name, func() bool {
		info, err := os.Stat(path)
		return err == nil && info.Size() > 0
	}, b.text)
	return path
}

func TestLongInvitedPersonScalesAndStopsAnApplication(t *testing.T) {
	const password = "plum orbit canary"
	l, dir := meshWithIngress(t), t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"Dockerfile": {Data: []byte(greeterDockerfile)}, "serve": {Data: []byte(greeterScript)}, "module.json": {Data: []byte(rotaModule)},
	}); err != nil {
		t.Fatal(err)
	}
	l.mustRun("mesh", "launch", dir, "-y")
	defer l.mustRun("mesh", "rm", "rota", "-y")
	d := dailyTasks{openDashboard(t, l), l, dir}
	origin := d.read(`location.origin`)

	t.Log("accept an invitation, and download the context file")
	d.do(chromedp.Navigate(origin+"/people/invite"), chromedp.SetValue(chromedp.ID("field-role"), "maintainer"))
	d.review("name", "robin", "scope", "module/rota")
	defer l.mustRun("mesh", "operator", "rm", "robin", "-y")
	_, invitation, _ := strings.Cut(d.read(`document.getElementById("issued").innerText`), "/signin/")
	d.do(chromedp.Navigate(origin + "/signin/" + invitation))
	d.fill("new", password, "repeated", password)
	d.follow("#confirm")
	d.do(chromedp.SendKeys(chromedp.ID("context-password"), password))
	file := d.download("#download", "mesh-context.json")
	l.mustRun("chmod", "600", file)

	t.Log("sign in again, and scale the worker")
	d.follow(`[aria-label="Sign out"]`)
	d.do(chromedp.Navigate(origin + "/modules/rota"))
	d.fill("name", "robin", "password", password)
	d.follow("#sign-in")
	d.follow(`a[href$="/scale"]`)
	d.do(chromedp.SetValue(chromedp.ID("field-count-worker"), "2"))
	d.review()
	d.awaitSuccess()
	d.do(chromedp.Navigate(origin + "/modules/rota"))
	d.await("worker.2")

	t.Log("stop and start it with the context file")
	l.mustRun("mesh", "--context", file, "stop", "rota", "-y")
	d.await("shows a maintenance page")
	d.follow("#site")
	d.await("Down for maintenance")
	if got := l.mustRun("curl", "--no-fail", "-o", os.DevNull, "-w", "%{http_code}", fmt.Sprintf("https://rota.localhost:%d/", httpsPort)); got != "503" {
		t.Errorf("status with a verified certificate = %s, want 503", got)
	}
	l.mustRun("mesh", "--context", file, "start", "rota", "-y")
	d.wantAnswer("rota.localhost", "hello 0")
}
