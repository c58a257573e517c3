package server

import (
	"crypto/ed25519"
	"log/slog"
	"net/http"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/registry"
)

// authHandler forwards a request only if its token permits it. It rejects unrecognised requests, because the
// wrapped handler does no authorisation.
type authHandler struct {
	public    ed25519.PublicKey
	revoked   *revocationList
	next      http.Handler
	store     *blobStore
	collector *garbageCollector
	log       *slog.Logger
}

var endpointPattern = regexp.MustCompile(`^/v2/(.+)/(?:manifests/[^/]+|blobs/sha256:[0-9a-f]{64}|blobs/uploads/[^/]*|tags/list)$`)

// endpointKind returns the second-to-last component of a request's path: manifests, blobs, uploads or tags.
// Only that position is examined, because a repository's name may contain the same words.
func endpointKind(r *http.Request) string { return path.Base(path.Dir(r.URL.Path)) }

func (g *authHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-API-Version", "registry/2.0")
	claims, err := g.authenticate(r)
	if err != nil {
		g.log.Debug("request refused", "method", r.Method, "path", r.URL.Path, "error", err)
		w.Header().Set("WWW-Authenticate", `Bearer realm="https://`+r.Host+`/v2/",service="mesh"`)
		registry.Refuse(w, http.StatusUnauthorized, "UNAUTHORIZED", "a bearer token issued by this mesh is required")
		return
	}
	if g.revoked.revokes(claims.Subject) {
		registry.Refuse(w, http.StatusForbidden, "DENIED", "the token of "+claims.Subject+" was revoked; a push of its node delivers a new one")
		return
	}
	if r.URL.Path == "/v2/" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		g.next.ServeHTTP(w, r)
		return
	}
	if action := requiredRegistryWideAction(r); action != "" {
		if !claims.Allows(registry.WholeRegistry, action) {
			g.denyRequest(w, r, claims, "this registry")
			return
		}
		switch action {
		case registry.ActionCollect:
			g.collector.ServeHTTP(w, r)
		case revocation.Action:
			g.revoked.ServeHTTP(w, r)
		default:
			g.next.ServeHTTP(w, r)
		}
		return
	}
	repository, ok := requestRepository(r)
	if !ok {
		registry.Refuse(w, http.StatusNotFound, "NAME_INVALID", "not a registry API path")
		return
	}
	if !g.claimsAllowRequest(claims, repository, r) {
		g.denyRequest(w, r, claims, repository)
		return
	}
	g.store.recordOrphans(r.Context(), r)
	if claims.Allows(repository, registry.ActionPush) {
		if err := g.store.serveWithBlobsProtectedFromGC(w, r, g.next); err != nil {
			g.log.Warn("failed to serve request", "method", r.Method, "path", r.URL.Path, "error", err)
		}
		return
	}
	g.next.ServeHTTP(w, r)
}

func (g *authHandler) denyRequest(w http.ResponseWriter, r *http.Request, claims registry.Claims, scope string) {
	g.log.Warn("request denied", "subject", claims.Subject, "method", r.Method, "path", r.URL.Path)
	registry.Refuse(w, http.StatusForbidden, "DENIED", "the token of "+claims.Subject+" does not allow "+r.Method+" in "+scope)
}

// requiredRegistryWideAction returns the permission that r needs if it acts on the whole registry, and ""
// otherwise.
func requiredRegistryWideAction(r *http.Request) string {
	switch {
	case r.URL.RawPath != "":
	case r.URL.Path == "/v2/_catalog" && r.Method == http.MethodGet:
		return registry.ActionList
	case r.URL.Path == registry.CollectPath && r.Method == http.MethodPost:
		return registry.ActionCollect
	case r.URL.Path == revocation.Path && r.Method == http.MethodPut:
		return revocation.Action
	}
	return ""
}

func (g *authHandler) authenticate(r *http.Request) (registry.Claims, error) {
	token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok || len(r.Header.Values("Authorization")) != 1 {
		return registry.Claims{}, registry.ErrToken
	}
	return registry.VerifyToken(g.public, token, time.Now())
}

// requestRepository returns the repository in a request's path. It rejects escaped paths, which the wrapped
// handler might interpret differently.
func requestRepository(r *http.Request) (string, bool) {
	match := endpointPattern.FindStringSubmatch(r.URL.Path)
	if match == nil || r.URL.RawPath != "" || len(match[1]) > 255 || !registry.IsRepository(match[1]) {
		return "", false
	}
	return match[1], true
}

func (g *authHandler) claimsAllowRequest(claims registry.Claims, repository string, r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return claims.Allows(repository, registry.ActionPull)
	case http.MethodDelete:
		if endpointKind(r) == "uploads" { // cancelling an upload is part of pushing
			return claims.Allows(repository, registry.ActionPush)
		}
		return claims.Allows(repository, registry.ActionDelete)
	case http.MethodPost, http.MethodPut, http.MethodPatch:
		// Reject form bodies. A blob mount names its source repository in the "from" parameter, and the
		// permission check below reads only the URL. The Distribution registry also accepts "from" in a form
		// body, which would bypass the check.
		if kind := r.Header.Get("Content-Type"); strings.Contains(strings.ToLower(kind), "form") {
			return false
		}
		for _, from := range r.URL.Query()["from"] {
			if !claims.Allows(from, registry.ActionPull) {
				return false
			}
		}
		return claims.Allows(repository, registry.ActionPush)
	}
	return false
}
