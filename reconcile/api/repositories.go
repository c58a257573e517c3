package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// RepositoryAddIn adds a repository to the catalogue, or changes the ref of one that is watched.
type RepositoryAddIn struct {
	URL   string `json:"url"`             // URL of the Git repository
	Ref   string `json:"ref,omitempty"`   // branch, tag or commit; empty follows the remote's HEAD
	Watch string `json:"watch,omitempty"` // path of the bare repository on the catalogue's machine, to detect changes with fsnotify
	// Decides, if true, selects this repository's mesh.json as the desired state of the whole mesh, as `mesh
	// repo state` does.
	Decides bool `json:"decides,omitempty"`
}

// RepositoryRef names a repository by URL.
type RepositoryRef struct {
	URL string `json:"url"` // URL of a watched repository
}

// RepositorySuspendIn suspends or resumes polling of a repository.
type RepositorySuspendIn struct {
	URL       string `json:"url"`       // URL of a watched repository
	Suspended bool   `json:"suspended"` // true suspends, false resumes
}

// RepositoryStateIn is the request for `mesh repo state`.
type RepositoryStateIn struct {
	URL     string `json:"url"`     // URL of a watched repository
	Decides bool   `json:"decides"` // true uses the repository's mesh.json as the mesh's desired configuration; false stops that
}

// Repository is a repository's status as of the catalogue's last poll.
type Repository struct {
	URL   string `json:"url"`             // URL of the repository
	Ref   string `json:"ref"`             // "" follows the remote's HEAD
	Watch string `json:"watch,omitempty"` // see [RepositoryAddIn.Watch]
	// State is "ok", "new", "suspended" or a failure reason such as Unreachable, AuthenticationFailed, RefNotFound,
	// EmptyRepository or TooLarge.
	State       string    `json:"state"`
	Message     string    `json:"message,omitempty"`
	Remedy      string    `json:"remedy,omitempty"`
	Commit      string    `json:"commit,omitempty"`
	Modules     int       `json:"modules"`              // number of modules in the repository
	LastChecked time.Time `json:"lastChecked,omitzero"` // when the last recorded poll started
	LastSuccess time.Time `json:"lastSuccess,omitzero"` // time of the last recorded poll that succeeded
	// Pending is true until a poll that started after the last refresh request has finished. It is false
	// while the repository is suspended.
	Pending bool `json:"pending,omitempty"`
	// Credential describes the credential of a private repository, if any.
	Credential *RepositoryCredentialInfo `json:"credential,omitempty"`
	// Hook describes the repository's incoming webhook, if any.
	Hook *RepositoryHookInfo `json:"hook,omitempty"`
	// Auto is the policy for new commits: [AutoBuild], [AutoDeploy], or empty for none.
	Auto string `json:"auto,omitempty"`
	// HeadRef is the full name of the branch or tag at which Commit was read, such as refs/tags/v1.10.0.
	HeadRef string `json:"headRef,omitempty"`
}

// RepositorySuspended is the state shown for a suspended repository, in place of its last polled state.
const RepositorySuspended = "suspended"

// Kinds of credential for a private Git repository.
const (
	CredentialToken  = "token"
	CredentialSSHKey = "ssh-key"
)

// RepositoryCredentialIn sets the credential of a private repository. It is sent once, over TLS, and sealed before it
// is stored.
type RepositoryCredentialIn struct {
	URL        string                      `json:"url"`        // URL of the repository
	Credential schema.RepositoryCredential `json:"credential"` // a token for HTTP, or a private key and pinned host keys for SSH
}

// RepositoryCredentialOut reports the kind of credential that was stored. It contains no secrets.
type RepositoryCredentialOut struct {
	URL  string `json:"url"` // URL of the repository
	Kind string `json:"kind"`
}

// RepositoryCredentialInfo describes a credential without its value.
type RepositoryCredentialInfo struct {
	Kind     string    `json:"kind"`
	Given    time.Time `json:"given"`              // when it was stored
	Builders []string  `json:"builders,omitempty"` // the builders that can decrypt it
}

// RepositoryHookIn creates a repository's incoming webhook. Its secret is sent once, over TLS, and sealed before it is
// stored.
type RepositoryHookIn struct {
	URL string `json:"url"` // URL of a watched repository
	// Secret authenticates the webhook's requests. It must be 16 to 256 printable characters, known only to the caller and
	// the Git server.
	Secret string `json:"secret"`
	Rotate bool   `json:"rotate,omitempty"` // replace an existing webhook
}

// RepositoryHookOut lists the webhook URLs to configure on the Git server.
type RepositoryHookOut struct {
	URL string `json:"url"` // URL of the repository
	// Addresses has one URL per running catalogue, and is empty if none accepts webhooks. If no catalogue has a public
	// URL, it holds only the URL path.
	Addresses []string `json:"addresses"`
}

// RepositoryHookInfo describes an incoming webhook without its secret.
type RepositoryHookInfo struct {
	Given   time.Time     `json:"given"` // when the secret was stored
	Notices []NoticeCount `json:"notices,omitempty"`
}

// NoticeCount counts incoming webhook requests with one outcome.
type NoticeCount struct {
	Subject string `json:"subject,omitempty"` // the repository name in an unmatched request; otherwise empty
	// Outcome is accepted, ignored (authenticated, but not a push), bad-signature, sealed-away (no running catalogue can
	// decrypt the secret), unsigned, unmatched, malformed, too-large, too-slow or failed.
	Outcome string    `json:"outcome"`
	Forge   string    `json:"forge"` // github, gitlab, gitea or generic
	Count   int64     `json:"count"` // number of requests
	First   time.Time `json:"first"` // time of the first request
	Last    time.Time `json:"last"`  // time of the latest request
}

// RepositoryListOut lists the repositories, sorted by URL.
type RepositoryListOut struct {
	Repositories []Repository  `json:"repositories"`
	Notices      []NoticeCount `json:"notices,omitempty"` // incoming webhooks that matched no repository, most recent first
}

// The states of the catalogue.
const (
	CatalogueOK     = "ok"
	CatalogueSilent = "silent" // has not polled recently
	CatalogueAbsent = "absent" // has never polled
)

// Catalogue is the status of the catalogue service, which polls Git repositories. If State is not "ok", the mesh may
// have missed commits since its last heartbeat.
type Catalogue struct {
	State   string    `json:"state"`
	Message string    `json:"message,omitempty"`
	Spoke   time.Time `json:"spoke,omitzero"` // time of the last heartbeat
	Poll    int       `json:"poll,omitempty"` // poll interval in seconds
}
