package dashboard

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
	"github.com/mesh-control/mesh/reconcile/internal/machines/streams"
)

// Config holds the dashboard's dependencies.
type Config struct {
	Mesh    string // the mesh's name
	Host    *extension.Host
	SignIn  *signin.Service
	Streams *streams.Streams
	Log     *slog.Logger

	// Fingerprint and Addresses describe the controllers in a context file.
	Fingerprint string
	Addresses   func(context.Context) (all []string, viaIngress bool, err error)
}

type server struct {
	Config
	submissions submissions
	dns         dnsCache
}

// route is an entry of the routing table.
type route struct {
	pattern string
	serve   func(*request, http.ResponseWriter) error
	public  bool // served without a session
	large   bool // accepts a form of up to maxLargeFormBytes
	upload  bool // streams a multipart form of any size
}

func routes() []route {
	all := []route{
		{pattern: "GET /{$}", serve: serveHome},
		{pattern: "GET /modules/{module}", serve: live(modulePage)},
		{pattern: "GET /modules/{module}/releases", serve: live(releasesPage)},
		{pattern: "GET /modules/{module}/releases/{release}", serve: live(releasePage)},
		{pattern: "GET /modules/{module}/progress", serve: serveProgress},
		{pattern: "GET /modules/{module}/database/export", serve: showExport},
		{pattern: "POST /modules/{module}/database/export", serve: serveExport},
		{pattern: "GET /modules/{module}/database/import", serve: showImport},
		{pattern: "POST /modules/{module}/database/import", serve: serveImport, upload: true},
		{pattern: "GET /modules/{module}/jobs", serve: live(jobsPage)},
		{pattern: "GET /modules/{module}/runs/{run}", serve: live(runPage)},
		{pattern: "GET /modules/{module}/metrics", serve: live(metricsPage)},
		{pattern: "GET /modules/{module}/logs", serve: live(logsPage)},
		{pattern: "GET /modules/{module}/settings", serve: live(settingsPage)},
		{pattern: "GET /modules/{module}/terminal", serve: serveTerminal},
		{pattern: "GET /modules/{module}/domains", serve: live(moduleDomainsPage)},
		{pattern: "GET /modules/{module}/data", serve: live(dataPage)},
		{pattern: "GET /domains", serve: live(domainsPage)},
		{pattern: "GET /backups", serve: live(backupsPage)},
		{pattern: "GET /backups/{module}/{backupRun}", serve: live(backupRunPage)},
		{pattern: "GET /alerts", serve: live(alertsPage)},
		{pattern: "GET /people", serve: live(peoplePage)},
		{pattern: "GET /account", serve: showAccount},
		{pattern: "GET /nodes", serve: live(nodesPage)},
		{pattern: "GET /nodes/{node}", serve: live(nodePage)},
		{pattern: "GET /nodes/{node}/pushes/{generation}", serve: live(nodePushPage)},
		{pattern: "GET /pushes/{push}", serve: live(pushPage)},
		{pattern: "GET /machines", serve: live(machinesPage)},
		{pattern: "GET /sandboxes", serve: live(sandboxesPage)},
		{pattern: "GET /builds", serve: live(buildsPage)},
		{pattern: "GET /builds/{build}", serve: live(buildPage)},
		{pattern: "GET /graph", serve: live(graphPage)},
		{pattern: "GET /events", serve: live(eventsPage)},
		{pattern: "GET /audit", serve: live(auditPage)},
		{pattern: "GET /approvals", serve: live(approvalsPage)},
		{pattern: "GET /operations/{operation}", serve: live(operationPage)},
		{pattern: "GET " + sessionPath, serve: streamSession},

		{pattern: "GET /signin", serve: showSignIn, public: true},
		{pattern: "POST /signin", serve: signInWithPassword, public: true},
		{pattern: "POST /signin/password", serve: changePassword, public: true},     // the password authenticates it
		{pattern: "POST /signin/context", serve: downloadContextFile, public: true}, // likewise
		{pattern: "GET " + signin.InvitationPath, serve: showInvitation, public: true},
		{pattern: "POST " + signin.InvitationPath, serve: acceptInvitation, public: true},
		{pattern: "GET " + signin.LinkPath, serve: showLink, public: true},
		{pattern: "POST " + signin.LinkPath, serve: redeemLink, public: true},
		{pattern: "GET /signin/oidc", serve: startOIDC, public: true},
		{pattern: "GET " + signin.CallbackPath, serve: finishOIDC, public: true},
		{pattern: "POST /signout", serve: signOut, public: true},
	}
	for _, a := range actions {
		all = append(all, route{pattern: "GET " + a.path, serve: a.show}, route{pattern: "POST " + a.path, serve: a.submit, large: a.form != nil})
	}
	return all
}

// resolver is a variable, so that tests ask no name server.
var resolver dnscheck.Resolver = net.DefaultResolver

// New returns a handler that serves the dashboard, and passes the API's paths to apiHandler.
func New(config Config, apiHandler http.Handler) http.Handler {
	s := &server{Config: config, dns: dnsCache{resolver: resolver}}
	mux := http.NewServeMux()
	for _, route := range routes() {
		mux.Handle(route.pattern, s.handle(route))
	}
	mux.HandleFunc("GET /static/{version}/{file}", serveAsset)
	mux.Handle("/", s.handle(route{serve: refuse(errNoPage), public: true}))

	crossOrigin := http.NewCrossOriginProtection()
	crossOrigin.SetDenyHandler(s.handle(route{serve: refuse(errCrossSite), public: true}))
	pages := crossOrigin.Handler(mux)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := mux.Handler(r); pattern == "/" && !isPageRequest(r) {
			apiHandler.ServeHTTP(w, r)
			return
		}
		setSecurityHeaders(w.Header())
		pages.ServeHTTP(w, r)
	})
}

// isPageRequest reports whether a request that matches no dashboard route should get the dashboard's
// "not found" page.
func isPageRequest(r *http.Request) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch first {
	case "api", "metrics", "healthz", "readyz":
		return false
	}
	return strings.Contains(r.Header.Get("Accept"), "text/html")
}

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
		"form-action 'self'; frame-ancestors 'none'; base-uri 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

var (
	errNoPage    = &api.Error{Code: api.CodeNotFound, Message: "there is no page at this address"}
	errCrossSite = &api.Error{
		Code: api.CodeForbidden, Message: "this form was sent from another site", Remedy: "open the dashboard and try again there",
	}
	errNotReady = &api.Error{Code: api.CodeUnavailable, Message: "the controller is starting or stopping", Remedy: "try again in a few seconds"}
)

func refuse(err error) func(*request, http.ResponseWriter) error {
	return func(*request, http.ResponseWriter) error { return err }
}

func (s *server) handle(route route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, httpRequest *http.Request) {
		r := &request{server: s, http: httpRequest, ctx: httpRequest.Context()}
		err := r.prepare(w, route)
		if !route.public && api.HasCode(err, api.CodeUnauthenticated) {
			r.sendToSignIn(w)
			return
		}
		if err == nil {
			err = route.serve(r, w)
		}
		if err != nil && r.ctx.Err() == nil {
			r.writePage(w, r.errorPage(err))
		}
	})
}
