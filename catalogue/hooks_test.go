package catalogue_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/notice"
	"github.com/mesh-control/mesh/catalogue/notice/noticetest"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// webhookFixture is a catalogue with a webhook server and a captured log.
type webhookFixture struct {
	*catalogueFixture
	url string
	log *testenv.Buffer
}

func (r *catalogueFixture) startWebhookServer(log *testenv.Buffer) *webhookFixture {
	server := httptest.NewServer(r.service.Hooks())
	r.t.Cleanup(server.Close)
	return &webhookFixture{catalogueFixture: r, url: server.URL + catalogue.HooksPath, log: log}
}

// startCatalogueWithWebhooks runs a catalogue with a webhook server. It polls hourly, so only webhooks reveal new commits.
func startCatalogueWithWebhooks(t *testing.T) *webhookFixture {
	t.Helper()
	log := &testenv.Buffer{}
	return startCatalogue(t, withLogBuffer(log)).startWebhookServer(log)
}

func withLogBuffer(log *testenv.Buffer) func(*catalogue.Config) {
	return func(c *catalogue.Config) {
		c.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
}

// setWebhookSecret seals and stores a repository's webhook secret, as the controller does.
func (r *catalogueFixture) setWebhookSecret(url, secret string) {
	r.t.Helper()
	r.setSealedSecret(url, pki.RepositoryHook, []byte(secret))
}

// sendWebhook posts a webhook request and returns the response status and body.
func (h *webhookFixture) sendWebhook(d noticetest.Delivery) (int, string) {
	h.t.Helper()
	response, err := http.DefaultClient.Do(d.Request(h.t.Context(), h.url))
	if err != nil {
		h.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		h.t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// sendUntilStatus resends a webhook until the response has status want. A changed secret does not apply at
// once, because the catalogue caches secrets for a second.
func (h *webhookFixture) sendUntilStatus(want int, d noticetest.Delivery) {
	h.t.Helper()
	h.eventually("the expected webhook response", func() (bool, string) {
		status, text := h.sendWebhook(d)
		return status == want, fmt.Sprintf("%d %s", status, text)
	})
}

// waitForWebhookCount waits until the stored number of webhooks for a repository URL and outcome equals want.
func (h *webhookFixture) waitForWebhookCount(repositoryURL, outcome string, want int64) {
	h.t.Helper()
	h.eventually(fmt.Sprintf("%s webhooks for %q", outcome, repositoryURL), func() (bool, string) {
		var n int64
		err := h.pool.QueryRow(h.t.Context(), `SELECT coalesce(sum(count), 0) FROM catalogue.hooks WHERE subject = $1 AND outcome = $2`,
			repositoryURL, outcome).Scan(&n)
		return err == nil && n == want, fmt.Sprintf("%d, %v, want %d", n, err, want)
	})
}

func TestWebhookFromEveryForgeTriggersPoll(t *testing.T) {
	t.Parallel()
	h := startCatalogueWithWebhooks(t)
	secret := notice.NewSecret()
	// Use one repository per forge to avoid waiting: webhooks trigger at most one poll of a repository every
	// five seconds.
	repos := map[string]*testenv.Repo{}
	moduleOf := strings.NewReplacer(" ", "-").Replace
	for forge := range noticetest.Pushes(noticetest.Addresses{}, secret) {
		repo := testenv.Git(t)
		repo.Write("module.json", moduleJSON(moduleOf(forge)))
		first := repo.Commit("first")
		h.addRepository(repo.URL(), "")
		h.waitForCommit(repo.URL(), first)
		h.setWebhookSecret(repo.URL(), secret)
		repos[forge] = repo
	}
	for forge, repo := range repos {
		repo.Write("file", forge)
		hash := repo.Commit(forge)
		h.sendUntilStatus(http.StatusAccepted, noticetest.Pushes(noticetest.Of(repo.URL()), secret)[forge])
		h.waitForCommit(repo.URL(), hash)
		if s := h.loadModuleSource(moduleOf(forge)); s.State != "ok" {
			t.Errorf("%s: source = %+v, want state ok", forge, s)
		}
	}
}

func TestWebhookMatchesEquivalentURLs(t *testing.T) {
	t.Parallel()
	h := startCatalogueWithWebhooks(t)
	for watched, spellings := range map[string][]string{
		"https://forge.example/team/app.git": {
			"https://forge.example/team/app", "https://FORGE.example:443/team/app.git/", "ssh://git@forge.example/team/app.git",
			"git@forge.example:team/app.git", "ssh://forge.example:22/team/app", "http://forge.example/Team/App.git",
		},
		"git@forge.example:other/x":             {"https://forge.example/other/x.git"},
		"ssh://git@forge.example:2222/team/app": {"https://forge.example:2222/team/app.git"},
		"/srv/git/app.git":                      {"file:///srv/git/app.git", "/srv/git/app.git/"},
	} {
		h.execSQL(`INSERT INTO catalogue.repositories (url, suspended) VALUES ($1, true)`, watched)
		secret := notice.NewSecret()
		h.setWebhookSecret(watched, secret)
		for i, spelling := range spellings {
			h.sendUntilStatus(http.StatusAccepted, noticetest.Generic(spelling, secret))
			h.waitForWebhookCount(watched, "accepted", int64(i+1))
		}
	}
	// If a repository is watched under two URLs, both are refreshed. Each is checked against its own secret.
	secret := notice.NewSecret()
	for _, twin := range []string{"https://forge.example/twin", "git@forge.example:twin.git"} {
		h.execSQL(`INSERT INTO catalogue.repositories (url, suspended) VALUES ($1, true)`, twin)
		h.setWebhookSecret(twin, secret)
	}
	h.sendUntilStatus(http.StatusAccepted, noticetest.Generic("https://forge.example/twin", secret))
	h.eventually("both URLs have a refresh request", func() (bool, string) {
		var n int
		err := h.pool.QueryRow(t.Context(), `SELECT count(refresh_requested) FROM catalogue.repositories WHERE url LIKE '%twin%'`).Scan(&n)
		return err == nil && n == 2, fmt.Sprint(n, err)
	})
}

// The response to an unauthenticated sender must not reveal whether the repository is watched.
func TestUnauthenticatedWebhookIsRejected(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	h := startCatalogueWithWebhooks(t)
	h.addRepository(repo.URL(), "")
	h.waitForCommit(repo.URL(), first)
	secret := notice.NewSecret()
	h.setWebhookSecret(repo.URL(), secret)
	h.sendUntilStatus(http.StatusOK, noticetest.GitHub("ping", noticetest.Of(repo.URL()), secret))
	bare := "https://forge.example/no-hook.git"
	h.execSQL(`INSERT INTO catalogue.repositories (url, suspended) VALUES ($1, true)`, bare)
	pollsBefore := h.counterValue("mesh_git_ls_remote_total")

	responses := map[string]bool{}
	unknown := "https://forge.example/unknown.git"
	for _, address := range []string{repo.URL(), bare, unknown} {
		status, text := h.sendWebhook(noticetest.Generic(address, notice.NewSecret()))
		responses[fmt.Sprint(status, text)] = true
		if status != http.StatusUnauthorized || strings.Contains(text, address) {
			t.Errorf("%s: response = %d %s, want 401 without the URL", address, status, text)
		}
	}
	if len(responses) != 1 {
		t.Errorf("responses = %v, want all identical", responses)
	}
	unsigned := noticetest.Generic(repo.URL(), secret)
	unsigned.Header.Del("X-Hub-Signature-256")
	if status, _ := h.sendWebhook(unsigned); status != http.StatusUnauthorized {
		t.Errorf("unsigned: status = %d, want 401", status)
	}
	malformed := noticetest.Delivery{Header: http.Header{"X-Hub-Signature-256": {"00"}}, Body: []byte("{")}
	if status, _ := h.sendWebhook(malformed); status != http.StatusBadRequest {
		t.Errorf("malformed: status = %d, want 400", status)
	}
	response, err := http.Get(h.url)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("GET: status = %d, want 405", response.StatusCode)
	}
	h.waitForWebhookCount(repo.URL(), "bad-signature", 1)
	h.waitForWebhookCount(repo.URL(), "ignored", 1)
	h.waitForWebhookCount(bare, "unmatched", 1)
	h.waitForWebhookCount(unknown, "unmatched", 1)
	h.waitForWebhookCount("", "unsigned", 1)
	h.waitForWebhookCount("", "malformed", 1)
	if n := h.counterValue("mesh_catalogue_notices_total"); n < 6 {
		t.Errorf("webhook metric = %d, want at least 6", n)
	}
	if n := h.counterValue("mesh_git_ls_remote_total"); n != pollsBefore {
		t.Errorf("rejected and non-push webhooks triggered %d polls, want 0", n-pollsBefore)
	}
}

func TestLongWebhookSizeAndTimeLimits(t *testing.T) {
	t.Parallel()
	h := startCatalogueWithWebhooks(t)
	const watched = "https://forge.example/app"
	h.execSQL(`INSERT INTO catalogue.repositories (url, suspended) VALUES ($1, true)`, watched)
	secret := notice.NewSecret()
	h.setWebhookSecret(watched, secret)
	large := func(bytes int) noticetest.Delivery {
		return noticetest.Generic(watched+strings.Repeat("/", bytes), secret)
	}
	// The large payload contains an invalid repository URL. Status 400, rather than 413, shows that the body
	// was within the size limit and was parsed.
	if status, _ := h.sendWebhook(large(3 << 20)); status != http.StatusBadRequest {
		t.Errorf("3 MiB: status = %d, want 400", status)
	}
	if status, _ := h.sendWebhook(large(5 << 20)); status != http.StatusRequestEntityTooLarge {
		t.Errorf("5 MiB: status = %d, want 413", status)
	}
	// Without Content-Length, the body size limit must be enforced while reading.
	request := large(5<<20).Request(h.t.Context(), h.url)
	request.ContentLength = -1
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("5 MiB without Content-Length: status = %d, want 413", response.StatusCode)
	}
	conn, err := net.Dial("tcp", strings.TrimSuffix(strings.TrimPrefix(h.url, "http://"), catalogue.HooksPath))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\nX-Hub-Signature-256: 00\r\n\r\n{", catalogue.HooksPath)
	raw, err := io.ReadAll(conn)
	if err != nil || !bytes.HasPrefix(raw, []byte("HTTP/1.1 408")) {
		t.Errorf("stalled body: response = %s, %v, want 408", raw, err)
	}
	h.waitForWebhookCount("", "too-large", 2)
	h.waitForWebhookCount("", "too-slow", 1)
}

// Many valid or replayed webhooks trigger only a few polls, and the newest commit is still recorded.
func TestWebhookFloodIsRateLimited(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	h := startCatalogueWithWebhooks(t)
	h.addRepository(repo.URL(), "")
	h.waitForCommit(repo.URL(), first)
	secret := notice.NewSecret()
	h.setWebhookSecret(repo.URL(), secret)
	d := noticetest.GitHub("push", noticetest.Of(repo.URL()), secret)
	pollsBefore := h.counterValue("mesh_git_ls_remote_total")
	start := time.Now()
	var last string
	const sent = 200
	for i := range sent {
		if i == sent-1 {
			repo.Write("modules/m0/file", "last")
			last = repo.Commit("last")
		}
		h.sendUntilStatus(http.StatusAccepted, d)
	}
	h.waitForCommit(repo.URL(), last)
	polls := h.counterValue("mesh_git_ls_remote_total") - pollsBefore
	if limit := int(time.Since(start)/(5*time.Second)) + 2; polls > limit || polls < 1 {
		t.Errorf("%d webhooks in %s triggered %d polls, want 1 to %d", sent, time.Since(start), polls, limit)
	}
	h.waitForWebhookCount(repo.URL(), "accepted", sent)
}

func TestWebhookToStandbyTriggersLeaderPoll(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	writeModules(repo, 1)
	first := repo.Commit("first")
	url := migrated.Database(t)
	leader := startCatalogueOnDatabase(t, url)
	leader.eventually("the first catalogue is the leader", func() (bool, string) { return leader.service.Leading(), "not leading" })
	log := &testenv.Buffer{}
	second := startCatalogueOnDatabase(t, url, withLogBuffer(log)).startWebhookServer(log)
	leader.addRepository(repo.URL(), "")
	leader.waitForCommit(repo.URL(), first)
	// At first only the leading catalogue instance can decrypt the webhook secret. The leader must re-encrypt
	// it for the standby instance.
	second.eventually("both instances are registered", func() (bool, string) {
		var n int
		err := second.pool.QueryRow(t.Context(), `SELECT count(*) FROM catalogue.instances`).Scan(&n)
		return err == nil && n == 2, fmt.Sprint(n, err)
	})
	secret := notice.NewSecret()
	leader.setWebhookSecret(repo.URL(), secret)
	repo.Write("modules/m0/file", "two")
	hash := repo.Commit("second")
	second.sendUntilStatus(http.StatusAccepted, noticetest.GitHub("push", noticetest.Of(repo.URL()), secret))
	leader.waitForCommit(repo.URL(), hash)
	if second.service.Leading() || second.counterValue("mesh_git_ls_remote_total") != 0 {
		t.Error("the standby became leader or polled the repository")
	}
}

func TestWebhookRejectsReplacedOrRemovedSecret(t *testing.T) {
	t.Parallel()
	h := startCatalogueWithWebhooks(t)
	const watched = "https://forge.example/app"
	h.execSQL(`INSERT INTO catalogue.repositories (url, suspended) VALUES ($1, true)`, watched)
	old, current := notice.NewSecret(), notice.NewSecret()
	h.setWebhookSecret(watched, old)
	h.sendUntilStatus(http.StatusAccepted, noticetest.Generic(watched, old))
	h.setWebhookSecret(watched, current)
	h.sendUntilStatus(http.StatusUnauthorized, noticetest.Generic(watched, old))
	h.sendUntilStatus(http.StatusAccepted, noticetest.Generic(watched, current))
	h.execSQL(`SELECT catalogue.request_remove_secret($1, $2)`, watched, pki.RepositoryHook)
	h.sendUntilStatus(http.StatusUnauthorized, noticetest.Generic(watched, current))

	// If the catalogue cannot decrypt the webhook secret, it rejects the webhook and counts it separately
	// from those with a wrong secret.
	h.setWebhookSecret(watched, current)
	h.execSQL(`UPDATE catalogue.sealed SET recipient = 'sha256:gone'`)
	h.sendUntilStatus(http.StatusUnauthorized, noticetest.Generic(watched, current))
	h.eventually("the sealed-away outcome is counted", func() (bool, string) {
		h.sendWebhook(noticetest.Generic(watched, current))
		var n int
		err := h.pool.QueryRow(t.Context(), `SELECT count(*) FROM catalogue.hooks WHERE subject = $1 AND outcome = 'sealed-away'`, watched).Scan(&n)
		return err == nil && n == 1, fmt.Sprint(n, err)
	})

	h.execSQL(`SELECT catalogue.request_remove_repository($1)`, watched)
	var n int
	err := h.pool.QueryRow(t.Context(), `SELECT (SELECT count(*) FROM catalogue.secrets) + (SELECT count(*) FROM catalogue.sealed)`).Scan(&n)
	if err != nil || n != 0 {
		t.Errorf("secrets of a removed repository = %d, %v, want 0", n, err)
	}
	for _, secret := range []string{old, current, strings.TrimPrefix(current, "whsec_"), fmt.Sprintf("%x", current)} {
		h.assertNotStored(secret)
		if strings.Contains(h.log.String(), secret) {
			t.Errorf("%.10s… is in the log", secret)
		}
	}
}

// An unauthenticated sender can use a new URL in every webhook, so the stored counts must be limited.
func TestUnmatchedWebhookCountsAreLimited(t *testing.T) {
	t.Parallel()
	h := startCatalogueWithWebhooks(t)
	secret := notice.NewSecret()
	for i := range 400 {
		h.sendWebhook(noticetest.Generic(fmt.Sprintf("https://forge.example/%d/%s", i, strings.Repeat("x", 1000)), secret))
	}
	h.eventually("at most 100 counts are stored", func() (bool, string) {
		var rows, longest int
		var sum int64
		err := h.pool.QueryRow(t.Context(), `SELECT count(*), coalesce(max(length(subject)), 0), coalesce(sum(count), 0) FROM catalogue.hooks`).
			Scan(&rows, &longest, &sum)
		return err == nil && rows > 0 && rows <= 100 && longest <= 210, fmt.Sprint(rows, longest, sum, err)
	})
}

// A database failure must not be reported as a wrong secret.
func TestWebhookReturns503OnDatabaseFailure(t *testing.T) {
	t.Parallel()
	h := startCatalogueWithWebhooks(t)
	const watched = "https://forge.example/app"
	h.execSQL(`INSERT INTO catalogue.repositories (url, suspended) VALUES ($1, true)`, watched)
	secret := notice.NewSecret()
	h.setWebhookSecret(watched, secret)
	h.execSQL(`ALTER TABLE catalogue.secrets RENAME TO away`)
	h.sendUntilStatus(http.StatusServiceUnavailable, noticetest.Generic(watched, secret))
	h.execSQL(`ALTER TABLE catalogue.away RENAME TO secrets`)
	h.sendUntilStatus(http.StatusAccepted, noticetest.Generic(watched, secret))
}
