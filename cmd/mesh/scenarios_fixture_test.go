package main

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// entryPoint is one way to make requests. Neither function waits for the result.
type entryPoint struct {
	deploy func(version string) pendingRequest // the newest commit of shop
	remove func(module string, deleteData bool) pendingRequest
}

// pendingRequest is a request as its user sees it.
type pendingRequest struct {
	result func() (ok bool, shown string) // waits for it
	// reconnect loses the client, calls meanwhile, and follows the request with another client.
	reconnect func(meanwhile func()) pendingRequest
}

var entryPoints = []struct {
	name      string
	automatic bool
	open      func(*buildingMesh) entryPoint
}{{"CLI", false, openCLI}, {"dashboard", false, openDashboard}, {"repo auto", true, openRepoAuto}}

func openCLI(m *buildingMesh) entryPoint {
	return entryPoint{
		deploy: func(version string) pendingRequest {
			return m.request("deploy", "shop", "-y", "--commit", hex40("shop"+version))
		},
		remove: func(module string, deleteData bool) pendingRequest {
			return m.request("rm", module, "--confirm", module, "--delete-data="+strconv.FormatBool(deleteData), "--no-backup="+strconv.FormatBool(deleteData))
		},
	}
}

func (m *buildingMesh) request(args ...string) pendingRequest {
	ctx, stop := context.WithCancelCause(m.t.Context())
	wait := sync.OnceValues(func() (bool, string) {
		r := m.runWithInput(ctx, "", nil, append(args, "--timeout=2m")...)
		m.t.Logf("%s\n%s%s", r.command, r.stdout, r.stderr)
		return r.code == exitDone, r.stdout + r.stderr
	})
	go wait()
	m.t.Cleanup(func() { wait() })
	return pendingRequest{result: wait, reconnect: func(meanwhile func()) pendingRequest {
		stop(cli.ErrTerminated)
		wait()
		meanwhile()
		return m.observe(m.awaitOperation("the operation continues", func(op api.Operation) bool { return !op.Done() }))
	}}
}

// observe follows an operation that has no client.
func (m *buildingMesh) observe(op api.Operation) pendingRequest {
	return pendingRequest{
		result: func() (bool, string) {
			reconciletest.Until(m.t, op.Name()+" has ended", func() bool {
				op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
				return op.Done()
			})
			return op.State == api.OperationSucceeded, fmt.Sprint(op.Error)
		},
		reconnect: func(meanwhile func()) pendingRequest {
			meanwhile()
			return m.observe(op)
		},
	}
}

func openRepoAuto(m *buildingMesh) entryPoint {
	return entryPoint{deploy: func(string) pendingRequest {
		reconciletest.Do(m.Mesh, api.RepositoryAuto, api.RepositoryAutoIn{URL: repository, Mode: api.AutoDeploy})
		return m.observe(m.awaitOperation("the automatic deploy has started", func(op api.Operation) bool { return op.By != "anna" }))
	}}
}

// dashboardUser is a browser without JavaScript.
type dashboardUser struct {
	*buildingMesh
	cookies []*http.Cookie
}

func openDashboard(m *buildingMesh) entryPoint {
	u := &dashboardUser{buildingMesh: m}
	u.signIn()
	return entryPoint{
		deploy: func(string) pendingRequest { return u.follow(u.confirm(u.send("/modules/shop/deploy", nil), "")) },
		remove: func(module string, deleteData bool) pendingRequest {
			form := url.Values{}
			if deleteData {
				form.Set("delete-data", "on")
				form.Set("no-backup", "on") // the simulated provider cannot dump a database
			}
			return u.follow(u.confirm(u.send("/modules/"+module+"/remove", form), module))
		},
	}
}

func (u *dashboardUser) signIn() {
	reconciletest.Until(u.t, "the controller is ready", u.Host.Ready)
	link := reconciletest.Do(u.Mesh, api.SignInLink, api.SignInLinkIn{})
	u.cookies = u.confirm(u.send(link.Path, nil), "").Result().Cookies()
}

// send posts a form, or gets the page if form is nil.
func (u *dashboardUser) send(path string, form url.Values) *httptest.ResponseRecorder {
	method := http.MethodPost
	if form == nil {
		method = http.MethodGet
	}
	r := httptest.NewRequestWithContext(u.t.Context(), method, "https://mesh.example"+path, strings.NewReader(form.Encode()))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, cookie := range u.cookies {
		r.AddCookie(cookie)
	}
	page := httptest.NewRecorder()
	(*u.handler.Load()).ServeHTTP(page, r)
	return page
}

var (
	planAction = regexp.MustCompile(`<form class="card[^>]* method="post" action="([^"]*)"`)
	planInput  = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
	pageState  = regexp.MustCompile(`id="state" role="status"><span[^>]*>([^<]*)`)
)

// confirm submits a page's form. It returns a refusal unchanged.
func (u *dashboardUser) confirm(page *httptest.ResponseRecorder, typed string) *httptest.ResponseRecorder {
	action := planAction.FindStringSubmatch(page.Body.String())
	if page.Code != http.StatusOK || action == nil {
		return page
	}
	form := url.Values{"typed": {typed}}
	for _, input := range planInput.FindAllStringSubmatch(page.Body.String(), -1) {
		form.Set(input[1], html.UnescapeString(input[2]))
	}
	return u.send(html.UnescapeString(action[1]), form)
}

// follow reloads the progress page that a confirmation leads to.
func (u *dashboardUser) follow(confirmed *httptest.ResponseRecorder) pendingRequest {
	return pendingRequest{
		result: func() (ok bool, shown string) {
			if confirmed.Code != http.StatusSeeOther {
				return false, confirmed.Body.String()
			}
			reconciletest.Until(u.t, "the page shows a result", func() bool {
				shown = u.send(confirmed.Header().Get("Location"), nil).Body.String()
				state := pageState.FindStringSubmatch(shown)
				if state == nil {
					u.t.Fatalf("the page has no state:\n%s", shown)
				}
				ok = state[1] == string(api.OperationSucceeded)
				return state[1] != string(api.OperationRunning)
			})
			return ok, shown
		},
		reconnect: func(meanwhile func()) pendingRequest {
			u.send("/signout", url.Values{})
			meanwhile()
			u.signIn()
			return u.follow(confirmed)
		},
	}
}
