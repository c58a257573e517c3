package git

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/shellword"
)

// This file implements the download half of the Git LFS batch API.

const (
	lfsMediaType    = "application/vnd.git-lfs+json"
	maxLFSResponse  = 4 << 20
	maxLFSRedirects = 10
)

// lfsLink is a URL with the headers that grant access to it. Both may be secret.
type lfsLink struct {
	Href   string            `json:"href"`
	Header map[string]string `json:"header"`
}

func (l lfsLink) authorization() string {
	for name, value := range l.Header {
		if strings.EqualFold(name, "Authorization") {
			return value
		}
	}
	return ""
}

func (l *lfsLink) setHeader(name, value string) {
	if l.Header == nil {
		l.Header = map[string]string{}
	}
	l.Header[name] = value
}

type lfsBatchResponse struct {
	Message string `json:"message"`
	Objects []struct {
		OID           string `json:"oid"`
		Authenticated bool   `json:"authenticated"` // the link needs no further credential
		Actions       struct {
			Download lfsLink `json:"download"`
		} `json:"actions"`
		Error struct {
			Message string `json:"message"`
		} `json:"error"`
	} `json:"objects"`
}

// requestLFSLinks returns the download link of every object, by OID.
func (c *Client) requestLFSLinks(ctx context.Context, source LFSSource, objects []LFSObject) (map[string]lfsLink, error) {
	endpoint, err := c.findLFSEndpoint(ctx, source)
	if err == nil {
		endpoint.Href, err = url.JoinPath(endpoint.Href, "objects", "batch")
	}
	var response lfsBatchResponse
	if err == nil {
		response, err = c.postLFSBatch(ctx, source, endpoint, objects)
	}
	if err != nil {
		return nil, describeLFSFailure(ctx, source, objects[0], err)
	}
	links, problems := map[string]lfsLink{}, map[string]string{}
	for _, object := range response.Objects {
		link := object.Actions.Download
		problems[object.OID] = object.Error.Message
		if link.Href == "" {
			continue
		}
		if err := checkLFSLink(endpoint.Href, link.Href); err != nil {
			problems[object.OID] = err.Error()
			continue
		}
		if credential := endpoint.authorization(); credential != "" && !object.Authenticated && link.authorization() == "" && sameOrigin(endpoint.Href, link.Href) {
			link.setHeader("Authorization", credential)
		}
		links[object.OID] = link
	}
	for _, object := range objects {
		if _, ok := links[object.OID]; !ok {
			return nil, describeLFSFailure(ctx, source, object, errors.New(cmp.Or(problems[object.OID], "the server offers no download")))
		}
	}
	return links, nil
}

// describeLFSFailure names the file that could not be fetched, and redacts the server's message.
func describeLFSFailure(ctx context.Context, source LFSSource, object LFSObject, err error) error {
	var request *url.Error
	if ctx.Err() != nil || ReasonOf(err) != "" || errors.As(err, &request) {
		return err
	}
	reason := LFSUnavailable
	if errors.Is(err, errLFSDenied) {
		reason = AuthenticationFailed
	}
	return Errorf(reason, "%s: get the Git LFS object from %s: %s", object.Path, source.URL, redact(source.Credential, err.Error()))
}

var errLFSDenied = errors.New("access denied")

// findLFSEndpoint returns the base URL of the LFS API, with the headers that authenticate the client.
func (c *Client) findLFSEndpoint(ctx context.Context, source LFSSource) (lfsLink, error) {
	if source.URL.Scheme == giturl.SSH {
		return c.authenticateLFSOverSSH(ctx, source)
	}
	address := source.URL
	if !source.Endpoint {
		address.Path = strings.TrimSuffix(strings.TrimRight(address.Path, "/"), ".git") + ".git/info/lfs"
	}
	endpoint := lfsLink{Href: address.String()}
	if login := source.Credential; basicAuth(login) != nil {
		endpoint.setHeader("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(cmp.Or(login.User, defaultUser)+":"+login.Password)))
	}
	return endpoint, nil
}

var plainShellWord = regexp.MustCompile(`^[\w./][\w./-]*$`)

// authenticateLFSOverSSH asks the SSH server for the LFS API's URL and a temporary token.
func (c *Client) authenticateLFSOverSSH(ctx context.Context, source LFSSource) (endpoint lfsLink, _ error) {
	path := source.URL.Path
	if !plainShellWord.MatchString(path) { // git-lfs never quotes the path, so a server may not expect quotes
		path = shellword.Quote(path)
	}
	session, err := c.dialSSH(ctx, source.URL, source.Credential, "git-lfs-authenticate "+path+" download")
	if err != nil {
		return endpoint, Classify(ctx, source.URL.String(), source.Credential, err)
	}
	defer session.Close()
	if json.NewDecoder(io.LimitReader(session.stdout, maxLFSResponse)).Decode(&endpoint) != nil {
		return endpoint, fmt.Errorf("git-lfs-authenticate: %w", session.errorFromStderr(errors.New("the response is not JSON")))
	}
	return endpoint, checkLFSLink("", endpoint.Href)
}

func (c *Client) postLFSBatch(ctx context.Context, source LFSSource, endpoint lfsLink, objects []LFSObject) (batch lfsBatchResponse, _ error) {
	request := map[string]any{"operation": "download", "transfers": []string{"basic"}, "hash_algo": "sha256", "objects": objects}
	if source.Ref != "" {
		request["ref"] = map[string]string{"name": source.Ref}
	}
	body, err := json.Marshal(request)
	if err != nil {
		return batch, err
	}
	response, err := c.sendLFSRequest(ctx, source, http.MethodPost, endpoint, body)
	if err != nil {
		return batch, err
	}
	defer response.Body.Close()
	decodeErr := json.NewDecoder(io.LimitReader(response.Body, maxLFSResponse)).Decode(&batch)
	status := strings.TrimSuffix(fmt.Sprintf("status %d: %s", response.StatusCode, batch.Message), ": ")
	switch {
	case response.StatusCode == http.StatusUnauthorized, response.StatusCode == http.StatusForbidden:
		return batch, fmt.Errorf("%w: %s", errLFSDenied, status)
	case response.StatusCode != http.StatusOK:
		return batch, errors.New(status)
	case decodeErr != nil:
		return batch, fmt.Errorf("decode the batch response: %w", decodeErr)
	}
	return batch, nil
}

// sendLFSRequest sends a request with the link's headers. A redirect to another server does not get them.
// net/http alone would pass them to another port or a subdomain, and knows only some headers to be secret.
func (c *Client) sendLFSRequest(ctx context.Context, source LFSSource, method string, link lfsLink, body []byte) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, link.Href, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	for name, value := range link.Header {
		request.Header.Set(name, value)
	}
	if body != nil {
		request.Header.Set("Accept", lfsMediaType)
		request.Header.Set("Content-Type", lfsMediaType)
	}
	transport := lfsTransport{origin: source.URL.String(), own: c.httpClient(source.Credential).Transport, other: c.http.Transport}
	client := http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) >= maxLFSRedirects {
			return errors.New("too many redirects")
		}
		next.Header.Del("Referer") // the query of a signed URL is a credential
		if !sameOrigin(link.Href, next.URL.String()) {
			for name := range link.Header {
				next.Header.Del(name)
			}
		}
		return checkLFSLink(via[len(via)-1].URL.String(), next.URL.String())
	}}
	return client.Do(request)
}

// lfsTransport applies a credential's CA, and the TLS that it implies, to the credential's server only.
type lfsTransport struct {
	origin     string
	own, other http.RoundTripper
}

func (t lfsTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	if sameOrigin(t.origin, request.URL.String()) {
		return t.own.RoundTrip(request)
	}
	return t.other.RoundTrip(request)
}

// checkLFSLink checks a URL that the server at from referred to. The error omits it, because it may be secret.
func checkLFSLink(from, to string) error {
	u, err := url.Parse(to)
	switch {
	case err != nil || u.Host == "" || (u.Scheme != giturl.HTTP && u.Scheme != giturl.HTTPS):
		return errors.New("the server's link is not an http:// or https:// URL")
	case u.Scheme == giturl.HTTP && strings.HasPrefix(strings.ToLower(from), giturl.HTTPS+":"):
		return errors.New("the server's link leads from HTTPS to plain HTTP")
	}
	return nil
}

// sameOrigin reports whether two URLs have the same scheme, host and port.
func sameOrigin(a, b string) bool {
	origin := func(address string) string {
		u, err := url.Parse(address)
		if err != nil {
			return address
		}
		port := cmp.Or(u.Port(), map[string]string{giturl.HTTP: "80", giturl.HTTPS: "443"}[u.Scheme])
		return u.Scheme + " " + strings.ToLower(u.Hostname()) + " " + port
	}
	return origin(a) == origin(b)
}
