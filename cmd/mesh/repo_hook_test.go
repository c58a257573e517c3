package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/notice/noticetest"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/loop"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// sendWebhook posts a webhook until the response has status want.
func (p *pipelineFixture) sendWebhook(address string, want int, d noticetest.Delivery) {
	p.t.Helper()
	reconciletest.Until(p.t, "the webhook response is "+http.StatusText(want), func() bool {
		response, err := http.DefaultClient.Do(d.Request(p.t.Context(), address))
		if err != nil {
			p.t.Fatal(err)
		}
		return response.Body.Close() == nil && response.StatusCode == want
	})
}

func TestRepoHookCreateRotateRemove(t *testing.T) {
	p := newPipelineFixture(t)
	p.startCatalogue(t.TempDir())
	url := p.repo.URL()
	p.runAndRecordOutput("repo", "hook", url).wantExit(exitFailed).wantStderr("is not watched")
	p.runAndRecordOutput("repo", "add", url).wantExit(exitDone)
	p.waitForState(url, "ok")
	p.runAndRecordOutput("repo", "hook", url, "--remove", "-y").wantExit(exitFailed).wantStderr("has no hook")
	p.runAndRecordOutput("repo", "hook", url, "--secret-file", writeTempFile(t, "short\n")).wantExit(exitUsage).wantStderr("16 to 256")
	p.runAndRecordOutput("repo", "hook", url, "--remove", "--rotate").wantExit(exitUsage)

	p.runAndRecordOutput("repo", "hook", url, "--secret-file", writeTempFile(t, "canary-of-no-address\n")).wantExit(exitDone).
		wantStderr("no catalogue accepts webhooks yet")

	var handler http.Handler
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(w, r) }))
	t.Cleanup(server.Close)
	address := server.URL + catalogue.HooksPath
	service, _ := p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.Poll, c.HooksURL = time.Hour, address })
	handler = service.Hooks()
	reconciletest.Until(t, "the second catalogue advertises its webhook URL", func() bool {
		r := p.run("repo", "hook", url, "--rotate", "-o", "json")
		return strings.Contains(r.stdout, address)
	})

	// The secret must appear only in the output of the command that creates it.
	createHook := func(args ...string) string {
		t.Helper()
		var out loop.RepoHookOutput
		r := p.run(append([]string{"repo", "hook", url, "-o", "json"}, args...)...).wantExit(exitDone)
		if err := json.Unmarshal([]byte(r.stdout), &out); err != nil || len(out.Addresses) != 1 || out.Addresses[0] != address {
			t.Fatalf("output = %s, %v, want exactly the catalogue's address", r.stdout, err)
		}
		return out.Secret
	}
	p.runAndRecordOutput("repo", "hook", url).wantExit(exitFailed).wantStderr("cannot be shown again", "--rotate")
	first := createHook("--rotate")
	push := func(secret string) noticetest.Delivery { return noticetest.GitHub("push", noticetest.Of(url), secret) }
	p.sendWebhook(address, http.StatusAccepted, push(first))
	second := createHook("--rotate")
	p.sendWebhook(address, http.StatusUnauthorized, push(first))
	p.sendWebhook(address, http.StatusAccepted, push(second))
	p.sendWebhook(address, http.StatusUnauthorized, noticetest.Generic("https://forge.example/stray", second))
	reconciletest.Until(t, "the webhooks are counted", func() bool {
		r := p.runAndRecordOutput("repo", "show", url).wantExit(exitDone)
		return strings.Contains(r.stdout, "has a webhook") && strings.Contains(r.stdout, "accepted") && strings.Contains(r.stdout, "bad-signature")
	})
	reconciletest.Until(t, "the unmatched webhook is listed", func() bool {
		list := decodeOutput[api.RepositoryListOut](p.runAndRecordOutput("repo", "ls", "-o", "json"))
		return len(list.Notices) == 1 && list.Notices[0].Subject == "https://forge.example/stray" && list.Notices[0].Outcome == "unmatched"
	})
	p.runAndRecordOutput("repo", "ls").wantStdout("unmatched", "https://forge.example/stray")
	p.runAndRecordOutput("status").wantStdout("unmatched", "https://forge.example/stray")
	const supplied = "canary-given-0123456789-secret"
	p.runAndRecordOutput("repo", "hook", url, "--rotate", "--secret-file", writeTempFile(t, supplied+"\n")).wantExit(exitDone).wantStdout("address  " + address)
	p.sendWebhook(address, http.StatusAccepted, push(supplied))
	p.runAndRecordOutput("repo", "hook", url, "--remove", "-y").wantExit(exitDone).wantStdout("removed the webhook of")
	p.sendWebhook(address, http.StatusUnauthorized, push(supplied))
	p.wantNoLeaks("canary-of-no-address", first, second, strings.TrimPrefix(second, "whsec_"), supplied)
}

func TestWebhookDetectsCommitBeforeNextPoll(t *testing.T) {
	p := newPipelineFixture(t)
	service, _ := p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.Poll, c.HooksURL = time.Hour, catalogue.HooksPath })
	server := httptest.NewServer(service.Hooks())
	t.Cleanup(server.Close)
	url := p.repo.URL()
	p.runAndRecordOutput("repo", "add", url).wantExit(exitDone)
	first := p.waitForState(url, "ok").Commit
	r := p.run("repo", "hook", url).wantExit(exitDone).
		wantStdout("path     /hooks of the catalogue's --listen-hooks address", "secret   whsec_").wantStderr("shown only once")
	_, secret, _ := strings.Cut(r.stdout, "secret   ")
	secret = strings.TrimSpace(secret)
	p.commit("second")
	p.sendWebhook(server.URL+catalogue.HooksPath, http.StatusAccepted, noticetest.GitLab(noticetest.Of(url), secret))
	reconciletest.Until(t, "the commit is seen", func() bool { return p.waitForState(url, "ok").Commit != first })
	if commit := p.waitForState(url, "ok").Commit; commit != p.repo.Run("rev-parse", "HEAD") {
		t.Errorf("commit = %s, want HEAD", commit)
	}
	p.wantNoLeaks(secret)
}
