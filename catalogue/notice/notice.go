package notice

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

// Supported forges.
const (
	GitHub  = "github"
	GitLab  = "gitlab"
	Gitea   = "gitea" // also used for Forgejo
	Generic = "generic"

	Bitbucket = "bitbucket" // both Cloud and Data Center
)

// Notice is a parsed incoming webhook.
type Notice struct {
	Forge string
	// Push is true for git push events, the only ones that trigger a poll of the repository.
	Push bool
	// Repositories lists the valid repository URLs in the payload.
	Repositories []giturl.URL

	proofs webhookAuth
}

// Errors returned by [Read]. They are safe to show to an unauthenticated sender.
var (
	ErrUnsigned  = errors.New("webhook has no signature; set the webhook secret in the repository's settings on your Git server")
	ErrMalformed = errors.New("webhook payload has no repository URL")
)

// maxAddresses limits the repository URLs taken from one payload.
const maxAddresses = 16

// ForgeOf identifies the forge from a request's headers. Gitea is checked first, because it also sends
// GitHub's headers.
func ForgeOf(header http.Header) string {
	switch {
	case header.Get("X-Gitea-Event") != "" || header.Get("X-Forgejo-Event") != "":
		return Gitea
	case header.Get("X-Gitlab-Event") != "":
		return GitLab
	case header.Get("X-GitHub-Event") != "":
		return GitHub
	case header.Get("X-Event-Key") != "":
		return Bitbucket
	}
	return Generic
}

// Read parses a webhook request. body is the complete raw body: either JSON, or a form with JSON in its
// "payload" field.
func Read(header http.Header, body []byte) (*Notice, error) {
	n := &Notice{Forge: ForgeOf(header)}
	document := body
	if kind, _, _ := mime.ParseMediaType(header.Get("Content-Type")); kind == "application/x-www-form-urlencoded" {
		form, err := url.ParseQuery(string(body))
		if err != nil {
			return nil, ErrMalformed
		}
		document = []byte(form.Get("payload"))
	}
	if n.proofs = parseAuthHeaders(header, body, document); !n.proofs.hasSignatureOrToken() {
		return nil, ErrUnsigned
	}
	var p payload
	if err := json.Unmarshal(document, &p); err != nil {
		return nil, fmt.Errorf("%w: the request body (Content-Type %s) is not JSON", ErrMalformed, header.Get("Content-Type"))
	}
	n.Push = p.isGitPushEvent(n.Forge, header)
	n.Repositories = p.repositoryURLs()
	if len(n.Repositories) == 0 {
		return nil, ErrMalformed
	}
	return n, nil
}

// payload holds the webhook fields that Mesh uses. GitLab calls a repository a project, and sends both
// "repository" and "project" in a push event.
type payload struct {
	Repository repository `json:"repository"`
	Project    repository `json:"project"`
	ObjectKind string     `json:"object_kind"` // event type in GitLab's project webhooks
	EventName  string     `json:"event_name"`  // event type in GitLab's system hooks
}

// isGitPushEvent reports whether the event may have moved a ref.
func (p payload) isGitPushEvent(forge string, header http.Header) bool {
	pushes := func(kinds ...string) bool {
		return slices.ContainsFunc(kinds, func(kind string) bool { return kind == "push" || kind == "tag_push" })
	}
	switch forge {
	case GitLab:
		return pushes(p.ObjectKind, p.EventName)
	case Gitea:
		return pushes(header.Get("X-Gitea-Event"), header.Get("X-Forgejo-Event"))
	case GitHub:
		return pushes(header.Get("X-GitHub-Event"))
	case Bitbucket: // Cloud and Data Center name the event differently
		return slices.Contains([]string{"repo:push", "repo:refs_changed"}, header.Get("X-Event-Key"))
	}
	return true
}

// repository holds the URLs from a payload's repository or project field.
type repository struct{ addresses []string }

// UnmarshalJSON accepts a URL string or an object with URL fields.
func (r *repository) UnmarshalJSON(data []byte) error {
	var address string
	if json.Unmarshal(data, &address) == nil {
		r.addresses = []string{address}
		return nil
	}
	var object struct {
		CloneURL   string `json:"clone_url"` // sent by GitHub and Gitea
		SSHURL     string `json:"ssh_url"`
		HTMLURL    string `json:"html_url"`
		GitHTTPURL string `json:"git_http_url"` // sent by GitLab
		GitSSHURL  string `json:"git_ssh_url"`
		WebURL     string `json:"web_url"`
		URL        string `json:"url"`

		Links json.RawMessage `json:"links"` // sent by Bitbucket
	}
	if err := json.Unmarshal(data, &object); err != nil {
		return err
	}
	r.addresses = []string{object.CloneURL, object.SSHURL, object.GitHTTPURL, object.GitSSHURL, object.HTMLURL, object.WebURL, object.URL}
	r.addresses = append(r.addresses, bitbucketAddresses(object.Links)...)
	return nil
}

// bitbucketAddresses returns the repository URLs in Bitbucket's "links". Cloud sends the web page, whose URL
// can also be cloned. Data Center sends a list of clone URLs, which may include a user name.
func bitbucketAddresses(data json.RawMessage) []string {
	type link struct {
		Href string `json:"href"`
	}
	var links struct {
		HTML  link   `json:"html"`
		Clone []link `json:"clone"`
	}
	_ = json.Unmarshal(data, &links) // another forge's "links" may have any shape
	addresses := []string{links.HTML.Href}
	for _, clone := range links.Clone {
		addresses = append(addresses, giturl.Redact(clone.Href))
	}
	return addresses
}

// repositoryURLs returns the payload's valid repository URLs without duplicates.
func (p payload) repositoryURLs() []giturl.URL {
	var found []giturl.URL
	for _, address := range slices.Concat(p.Repository.addresses, p.Project.addresses) {
		u, err := giturl.Parse(strings.TrimSpace(address))
		if err == nil && !slices.Contains(found, u) && len(found) < maxAddresses {
			found = append(found, u)
		}
	}
	return found
}
