package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// RepositoryAddIn adds a repository to the catalogue. An empty Ref follows the remote's HEAD. If the
// repository is stored as a bare repository on the catalogue's machine, set Watch to its path to detect
// changes with fsnotify.
type RepositoryAddIn struct {
	URL   string `json:"url"`
	Ref   string `json:"ref,omitempty"`
	Watch string `json:"watch,omitempty"`
	// Decides, if true, selects this repository's mesh.json as the desired state of the whole mesh, as `mesh
	// repo state` does.
	Decides bool `json:"decides,omitempty"`
}

// RepositoryRef names a repository by URL.
type RepositoryRef struct {
	URL string `json:"url"`
}

// RepositorySuspendIn suspends or resumes polling of a repository.
type RepositorySuspendIn struct {
	URL       string `json:"url"`
	Suspended bool   `json:"suspended"`
}

// RepositoryStateIn is the request for `mesh repo state`. Set Decides to true to use the repository's
// mesh.json as the mesh's desired configuration, or to false to stop using it.
type RepositoryStateIn struct {
	URL     string `json:"url"`
	Decides bool   `json:"decides"`
}

// Repository is a repository's status as of the catalogue's last poll. State is "ok", "new", "suspended" or a
// failure reason such as Unreachable, AuthenticationFailed, RefNotFound, EmptyRepository or TooLarge. Remedy
// suggests how to fix a failure.
type Repository struct {
	URL         string    `json:"url"`
	Ref         string    `json:"ref"` // "" follows the remote's HEAD
	Watch       string    `json:"watch,omitempty"`
	State       string    `json:"state"`
	Message     string    `json:"message,omitempty"`
	Remedy      string    `json:"remedy,omitempty"`
	Commit      string    `json:"commit,omitempty"`
	Modules     int       `json:"modules"`
	LastChecked time.Time `json:"lastChecked,omitzero"` // when the last recorded poll started
	LastSuccess time.Time `json:"lastSuccess,omitzero"`
	// Pending is true until a poll that started after the last refresh request has finished. It is false
	// while the repository is suspended.
	Pending bool `json:"pending,omitempty"`
	// Credential describes the credential of a private repository, if any.
	Credential *RepositoryCredentialInfo `json:"credential,omitempty"`
	// Hook describes the repository's incoming webhook, if any.
	Hook *RepositoryHookInfo `json:"hook,omitempty"`
	// Auto is the policy for new commits: [AutoBuild], [AutoDeploy], or empty for none.
	Auto string `json:"auto,omitempty"`
}

// RepositorySuspended is the state shown for a suspended repository, in place of its last polled state.
const RepositorySuspended = "suspended"

// Kinds of credential for a private Git repository.
const (
	CredentialToken  = "token"
	CredentialSSHKey = "ssh-key"
)

// RepositoryCredentialIn sets the credential of a private repository: a token for HTTP, or a private key and
// pinned host keys for SSH. It is sent once, over TLS, and sealed before it is stored.
type RepositoryCredentialIn struct {
	URL        string                      `json:"url"`
	Credential schema.RepositoryCredential `json:"credential"`
}

// RepositoryCredentialOut reports the kind of credential that was stored. It contains no secrets.
type RepositoryCredentialOut struct {
	URL  string `json:"url"`
	Kind string `json:"kind"`
}

// RepositoryCredentialInfo describes a credential without its value. Builders lists the builders that can
// decrypt it.
type RepositoryCredentialInfo struct {
	Kind     string    `json:"kind"`
	Given    time.Time `json:"given"`
	Builders []string  `json:"builders,omitempty"`
}

// RepositoryHookIn creates a repository's incoming webhook. Secret authenticates the webhook's requests and
// must be 16 to 256 printable characters, known only to the caller and the Git server. The secret is sent
// once, over TLS, and sealed before it is stored. An existing webhook is replaced only if Rotate is set.
type RepositoryHookIn struct {
	URL    string `json:"url"`
	Secret string `json:"secret"`
	Rotate bool   `json:"rotate,omitempty"`
}

// RepositoryHookOut lists the webhook URLs to configure on the Git server. Addresses has one URL per running
// catalogue, and is empty if none accepts webhooks. If no catalogue has a public URL, Addresses holds only
// the URL path.
type RepositoryHookOut struct {
	URL       string   `json:"url"`
	Addresses []string `json:"addresses"`
}

// RepositoryHookInfo describes an incoming webhook without its secret.
type RepositoryHookInfo struct {
	Given   time.Time     `json:"given"`
	Notices []NoticeCount `json:"notices,omitempty"`
}

// NoticeCount counts incoming webhook requests with one outcome.
//
// Outcome is accepted, ignored (authenticated, but not a push), bad-signature, sealed-away (no running
// catalogue can decrypt the secret), unsigned, unmatched, malformed, too-large, too-slow or failed. Forge is
// github, gitlab, gitea or generic. Subject is the repository name in an unmatched request, and otherwise
// empty.
type NoticeCount struct {
	Subject string    `json:"subject,omitempty"`
	Outcome string    `json:"outcome"`
	Forge   string    `json:"forge"`
	Count   int64     `json:"count"`
	First   time.Time `json:"first"`
	Last    time.Time `json:"last"`
}

// RepositoryListOut lists the repositories, sorted by URL. Notices holds counts of incoming webhooks that
// matched no repository, with the most recent first.
type RepositoryListOut struct {
	Repositories []Repository  `json:"repositories"`
	Notices      []NoticeCount `json:"notices,omitempty"`
}

// The states of the catalogue.
const (
	CatalogueOK     = "ok"
	CatalogueSilent = "silent" // has not polled recently
	CatalogueAbsent = "absent" // has never polled
)

// Catalogue is the status of the catalogue service, which polls Git repositories. Spoke is the time of the
// service's last heartbeat. If State is not "ok", the mesh may have missed commits since then.
type Catalogue struct {
	State   string    `json:"state"`
	Message string    `json:"message,omitempty"`
	Spoke   time.Time `json:"spoke,omitzero"`
	Poll    int       `json:"poll,omitempty"` // poll interval in seconds
}
