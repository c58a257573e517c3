package dashboard

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

//go:embed static templates
var files embed.FS

// templates holds one template set per file in templates/pages, which defines "content".
var templates = sync.OnceValue(func() map[string]*template.Template {
	shared := template.Must(template.New("").Funcs(templateFuncs).ParseFS(files, "templates/*.html"))
	names, _ := fs.Glob(files, "templates/pages/*.html") // the pattern is valid
	sets := map[string]*template.Template{}
	for _, name := range names {
		sets[strings.TrimSuffix(path.Base(name), ".html")] = template.Must(template.Must(shared.Clone()).ParseFS(files, name))
	}
	return sets
})

// assetVersion is part of each asset's URL, so that browsers can cache assets until an upgrade changes them.
var assetVersion = sync.OnceValue(func() string {
	hash := sha256.New()
	names, _ := fs.Glob(files, "static/*") // the pattern is valid
	for _, name := range names {
		content, _ := files.ReadFile(name) // embedded files are always readable
		hash.Write(content)
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:6])
})

func assetURL(file string) string { return "/static/" + assetVersion() + "/" + file }

func serveAsset(w http.ResponseWriter, r *http.Request) {
	if r.PathValue("version") == assetVersion() {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	http.ServeFileFS(w, r, files, "static/"+path.Base(r.PathValue("file")))
}

// page is a template and its data.
type page struct {
	template string
	status   int // 200 by default
	Title    string
	Data     any
	Stream   string // URL of the page's event stream; by default, one that only watches the session
	Static   bool   // the page has no event stream
}

// view is the value that templates receive.
type view struct {
	*request
	page
}

func (r *request) render(p page, part string) ([]byte, error) {
	var html bytes.Buffer
	if err := templates()[p.template].ExecuteTemplate(&html, part, view{r, p}); err != nil {
		return nil, fmt.Errorf("render page %s: %w", p.template, err)
	}
	return html.Bytes(), nil
}

func (r *request) writePage(w http.ResponseWriter, p page) {
	p.Stream = cmp.Or(p.Stream, sessionPath)
	html, err := r.render(p, "document")
	if err != nil {
		http.Error(w, r.explain(err).Message, http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(cmp.Or(p.status, http.StatusOK))
	_, _ = w.Write(html) // fails only if the browser has disconnected
}

// explain returns the error to show. Any error other than an [api.Error] is logged instead, because it may
// reveal internal details.
func (r *request) explain(err error) *api.Error {
	if apiErr, ok := errors.AsType[*api.Error](err); ok {
		return apiErr
	}
	r.Log.Error("dashboard request failed", "path", r.http.URL.Path, "error", err)
	if store.Unreachable(err) {
		return &api.Error{Code: api.CodeUnavailable, Message: "the database is unreachable", Remedy: "try again; if the error persists, check PostgreSQL"}
	}
	return &api.Error{Code: api.CodeInternal, Message: "internal controller error", Remedy: "check the controller's log"}
}

func (r *request) errorPage(err error) page {
	p := page{template: "error", Title: "Something went wrong", status: http.StatusInternalServerError}
	explained := r.explain(err)
	switch p.Data = explained; explained.Code {
	case api.CodeInvalidInput:
		p.Title, p.status = "Invalid request", http.StatusBadRequest
	case api.CodeUnauthenticated:
		p.Title, p.status = "Not signed in", http.StatusUnauthorized
	case api.CodeForbidden:
		p.Title, p.status = "Not allowed", http.StatusForbidden
	case api.CodeNotFound:
		p.Title, p.status = "Not found", http.StatusNotFound
	case api.CodeConflict, api.CodeBlocked, api.CodeInvalidConfig, api.CodeUnsupported:
		p.Title, p.status = "That did not work", http.StatusConflict
	case api.CodeUnavailable:
		p.Title, p.status = "Temporarily unavailable", http.StatusServiceUnavailable
	}
	return p
}

// Theme returns the theme that the operator chose, or "" for the system's.
func (r *request) Theme() string {
	if cookie, err := r.http.Cookie("mesh-theme"); err == nil && (cookie.Value == "light" || cookie.Value == "dark") {
		return cookie.Value
	}
	return ""
}

// link is an entry of the sidebar or of a row of tabs.
type link struct {
	Label, URL, Icon string
	Current          bool
	allowed          bool
}

func allowedLinks(links ...link) []link {
	return slices.DeleteFunc(links, func(l link) bool { return !l.allowed })
}

// tabs returns the allowed links, and marks the one to this page.
func (r *request) tabs(links ...link) []link {
	for i := range links {
		links[i].Current = links[i].URL == r.http.URL.Path
	}
	return allowedLinks(links...)
}

// Sections returns the sidebar's entries.
func (r *request) Sections() []link {
	sections := allowedLinks(
		link{Label: "Modules", URL: "/", Icon: "module", allowed: r.CanAnywhere(api.ModuleOverview.Action)},
		link{Label: "Nodes", URL: "/nodes", Icon: "node", allowed: r.CanAnywhere(api.NodeOverview.Action) && !r.onlyModules()},
		link{Label: "Builds", URL: "/builds", Icon: "build", allowed: r.CanAnywhere(api.BuildList.Action)},
		link{Label: "Graph", URL: "/graph", Icon: "graph", allowed: r.CanAnywhere(api.ModuleGraph.Action)},
		link{Label: "Domains", URL: "/domains", Icon: "domain", allowed: r.CanEverywhere(api.CertificateList.Action) && r.CanEverywhere(api.DomainList.Action)},
		link{Label: "Backups", URL: "/backups", Icon: "backup", allowed: r.CanEverywhere(api.BackupStatusShow.Action)},
		link{Label: "Alerts", URL: "/alerts", Icon: "alert", allowed: r.CanEverywhere(api.WebhookList.Action)},
		link{Label: "People", URL: "/people", Icon: "people", allowed: r.CanEverywhere(api.OperatorList.Action)},
		link{Label: "Approvals", URL: "/approvals", Icon: "approval", allowed: r.CanEverywhere(api.BatchList.Action)},
		link{Label: "Events", URL: "/events", Icon: "event", allowed: r.CanAnywhere(api.EventList.Action)},
		link{Label: "Audit", URL: "/audit", Icon: "audit", allowed: r.CanAnywhere(api.AuditList.Action)},
	)
	first, _, _ := strings.Cut(r.http.URL.Path[1:], "/")
	parents := map[string]string{"modules": "/", "new": "/", "push": "/", "pushes": "/", "machines": "/nodes", "sandboxes": "/nodes", "invite-node": "/nodes"}
	for i, section := range sections {
		sections[i].Current = section.URL == cmp.Or(parents[first], "/"+first)
	}
	return sections
}
