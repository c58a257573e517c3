package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// RepositoryGitAccess issues a short-lived credential that reads every repository on the built-in git server.
var RepositoryGitAccess = Call[None, GitAccess]{"repositories", "gitAccess", "mesh:repositories:credential", Mutation}

// GitAccess is a credential for the built-in git server.
type GitAccess struct {
	// Servers lists the host:port addresses that accept the credential. It is empty if no catalogue serves TLS.
	Servers    []string                    `json:"servers"`
	Credential schema.RepositoryCredential `json:"credential"`
	Expires    time.Time                   `json:"expires"`
}
