package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// alertedDockerfile's process exits whenever its volume has the file "crash".
const alertedDockerfile = `FROM local.mesh/busybox:1
COPY index.html /w/
VOLUME /data
EXPOSE 8080
STOPSIGNAL SIGKILL
CMD ["sh", "-c", "httpd -p 8080 -h /w; while [ ! -e /data/crash ]; do sleep 1; done; exit 3"]
`

// alertInbox is a chat and a forge. It records the posts about one module.
type alertInbox struct {
	testMesh
	module             string
	mu                 sync.Mutex
	messages, statuses []string
}

func (in *alertInbox) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var post struct{ Text, Context, State string }
	json.NewDecoder(r.Body).Decode(&post)
	in.mu.Lock()
	defer in.mu.Unlock()
	if post.Context != "" {
		in.statuses = append(in.statuses, path.Base(r.URL.Path)+" "+post.Context+" "+post.State)
	} else if strings.Contains(post.Text, in.module) {
		in.messages = append(in.messages, post.Text)
	}
}

// wantMessage checks the next message. They arrive in order, so a surplus one fails the following call.
func (in *alertInbox) wantMessage(pattern string) {
	in.t.Helper()
	in.waitFor("a message that matches "+pattern, func() bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		for len(in.messages) > 0 {
			got := in.messages[0]
			in.messages = in.messages[1:]
			if strings.Contains(got, "The check ") { // the findings of the shared mesh depend on earlier tests
				continue
			}
			if regexp.MustCompile("(?s)" + pattern).MatchString(got) {
				in.t.Log(got)
				return true
			}
			in.t.Errorf("message = %q, want a match for %q", got, pattern)
		}
		return false
	})
}

func (in *alertInbox) wantStatus(commit, stage, state string) {
	in.t.Helper()
	want := commit + " mesh/" + in.module + "/" + stage + " " + state
	in.waitFor("the status "+want, func() bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		return slices.Contains(in.statuses, want)
	})
}

func TestLongAlertsReportBrokenCommitsAndCrashLoopsOnce(t *testing.T) {
	l, name := meshWithIngress(t), fmt.Sprint("alerted", os.Getpid())
	dir, bare, repository := newSite(t, name, "one"), filepath.Join(shared.repositories, name+".git"), shared.gitURL+"/"+name+".git"
	l.mustRun("sh", "-ec", `git init -q --bare -b main "$0"; git init -q -b main "$1"`, bare, dir)
	commit := func(subject, change string) string {
		return l.mustRun("sh", "-ec", `cd "$0"; `+change+`; git add -A; git commit -qm "$1"; git push -q "$2" main; git rev-parse HEAD`, dir, subject, bare)
	}
	push := func(subject, change string) string {
		defer l.mustRun("mesh", "repo", "refresh", repository)
		return commit(subject, change)
	}
	commit("first", "printf %s '"+alertedDockerfile+"' >Dockerfile")
	l.mustRun("mesh", "launch", repository, "-y")
	defer l.mustRun("mesh", "rm", name, "--delete-data", "--confirm", name)
	l.mustRun("mesh", "repo", "auto", repository, "deploy")

	inbox := &alertInbox{testMesh: l, module: name}
	server := httptest.NewServer(inbox)
	defer server.Close()
	token := filepath.Join(t.TempDir(), "token")
	mustSucceed(t, os.WriteFile(token, []byte("token\n"), 0o600))
	for _, args := range [][]string{{"--format=slack"}, {"--format=gitea", "--token-file", token, "--repository", repository}} {
		id := strings.Fields(l.mustRun("mesh", append([]string{"webhook", "add", server.URL + "/acme/shop"}, args...)...))[1]
		defer l.mustRun("mesh", "webhook", "rm", id)
		l.mustRun("mesh", "webhook", "test", id)
	}

	l.mustRun("mesh", "exec", name, "--", "true")
	broken := push("Tell <!channel>", "echo 'RUN exit 1' >>Dockerfile")
	inbox.wantMessage("The build of .* failed\nCommit: `" + broken[:7] + " Tell &lt;!channel&gt;.*Cause: .*exit.*Next: `mesh builds logs ")
	inbox.wantStatus(broken, "build", "failure")

	reverted := push("Revert", "git revert -n HEAD")
	inbox.wantMessage("builds again")
	inbox.wantStatus(reverted, "build", "success")

	invalid := push("Describe the module", "echo { >module.json")
	inbox.wantMessage("is invalid.*" + invalid[:7] + " Describe the module.*module.json")
	inbox.wantStatus(invalid, "build", "failure")

	fixed := push("Second page", "rm module.json; echo two >index.html")
	inbox.wantMessage("A new version .* was built")
	inbox.wantMessage("A deploy of .* `v\\d` .*succeeded.*Second page")
	inbox.wantStatus(fixed, "deploy", "success")

	volume := l.mustRun("docker", "inspect", "-f", `{{range .Mounts}}{{if eq .Destination "/data"}}{{.Source}}{{end}}{{end}}`, l.listContainers(name)[0].ID)
	mustSucceed(t, os.WriteFile(filepath.Join(volume, "crash"), nil, 0o600))
	inbox.wantMessage("is failing.*mesh logs " + name)
	mustSucceed(t, os.Remove(filepath.Join(volume, "crash")))
	l.mustRun("mesh", "restart", name, "-y") // otherwise it must stay up for five minutes
	inbox.wantMessage("has recovered")

	crashing := push("Exit at once", `echo 'CMD ["false"]' >>Dockerfile`)
	inbox.wantMessage("failed and was rolled back.*Exit at once")
	inbox.wantStatus(crashing, "deploy", "failure")

	push("Last", "echo 'RUN exit 1' >>Dockerfile")
	inbox.wantMessage("The build of .* failed.*Last")
}
