package api

import "time"

// The API methods for environments and for acting on new commits.
var (
	// EnvironmentPut creates or changes an environment or a preview rule.
	EnvironmentPut = Call[EnvironmentIn, Environment]{"environments", "put", "mesh:environments:write", Mutation}
	// EnvironmentList lists the environments.
	EnvironmentList = Call[None, EnvironmentListOut]{"environments", "list", "mesh:environments:read", Query}
	// EnvironmentAllow changes what an environment's modules are permitted to do.
	EnvironmentAllow = Call[EnvironmentAllowIn, Environment]{"environments", "allow", "mesh:environments:allow", Mutation}
	// EnvironmentRemove removes an environment.
	EnvironmentRemove = Call[EnvironmentRemoveIn, None]{"environments", "remove", "mesh:environments:remove", Mutation}
	// RepositoryAuto sets whether new commits are built or deployed automatically.
	RepositoryAuto = Call[RepositoryAutoIn, None]{"repositories", "auto", "mesh:repositories:auto", Mutation}
)

// Previews is the reserved environment name of a repository's preview rule. The rule has no modules. Its ref
// is a branch pattern, and its permissions, policy and build secrets apply to each preview.
const Previews = "previews"

// Defaults of a preview rule.
const (
	DefaultPreviewLimit = 5
	DefaultPreviewGrace = 24 * time.Hour
)

// The policies for new commits.
const (
	AutoOff    = "off"
	AutoBuild  = "build"
	AutoDeploy = "deploy"
)

// EnvironmentIn creates or changes an environment of a watched repository.
type EnvironmentIn struct {
	URL  string `json:"url"`           // URL of a watched repository
	Name string `json:"name"`          // name of the environment, or "previews" for the preview rule
	Ref  string `json:"ref,omitempty"` // "" follows the remote's HEAD; for the preview rule, a branch pattern
	// Limit is the preview rule's maximum number of previews, from 1 to 100. Nil keeps the current value, which is
	// initially the default.
	Limit *int `json:"limit,omitempty"`
	// Grace is the number of seconds for which the preview rule retains a removed preview's data. Nil keeps the current
	// value, which is initially the default.
	Grace *int `json:"grace,omitempty"`
}

// EnvironmentAllowIn grants and revokes an environment's permissions.
type EnvironmentAllowIn struct {
	URL   string   `json:"url,omitempty"`   // needed only if several repositories have an environment of this name
	Name  string   `json:"name"`            // name of the environment, or "previews" for the preview rule
	Allow []string `json:"allow,omitempty"` // permissions to grant, such as "host-paths"
	Deny  []string `json:"deny,omitempty"`  // permissions to revoke
}

// EnvironmentRemoveIn removes an environment's modules from all nodes.
type EnvironmentRemoveIn struct {
	URL        string `json:"url,omitempty"`        // needed only if several repositories have an environment of this name
	Name       string `json:"name"`                 // name of the environment, or "previews" for the preview rule
	DeleteData bool   `json:"deleteData,omitempty"` // also delete volumes, databases and secrets, without a grace period
	// NoBackup skips the restore point, so the deletion cannot be undone.
	NoBackup bool `json:"noBackup,omitzero"`
}

// RepositoryAutoIn sets the policy for new commits of a repository, or of one of its environments.
type RepositoryAutoIn struct {
	URL         string `json:"url"`                   // URL of a watched repository
	Environment string `json:"environment,omitempty"` // empty selects the repository itself
	// Mode is off, build or deploy. An empty value restores the default: a repository is off, and an environment follows
	// its repository.
	Mode string `json:"mode"`
}

// Environment is a ref of a repository whose modules are registered as NAME-ENVIRONMENT.
type Environment struct {
	ID      int64    `json:"id"`
	URL     string   `json:"url"`               // URL of the repository
	Name    string   `json:"name"`              // name of the environment
	Ref     string   `json:"ref"`               // the watched ref; for the preview rule, a branch pattern
	Preview bool     `json:"preview,omitempty"` // created for a branch by the preview rule
	State   string   `json:"state"`             // as in [Repository], or "removed" or "deleting"
	Message string   `json:"message,omitempty"`
	Commit  string   `json:"commit,omitempty"`
	Pending bool     `json:"pending,omitempty"` // a requested poll has not finished
	Modules []string `json:"modules"`           // includes modules that the ref no longer has
	Allow   []string `json:"allow,omitempty"`   // its permissions
	Auto    string   `json:"auto,omitempty"`    // "" follows the repository's policy
	Limit   int      `json:"limit,omitempty"`   // for the preview rule, the maximum number of previews
	Grace   int      `json:"grace,omitempty"`   // seconds for which a removed preview's data is retained
	Removed bool     `json:"removed,omitempty"` // the environment was removed, but its data may remain
	// DeleteAfter is the time at which a removed environment's data is deleted, or nil if it is retained.
	DeleteAfter *time.Time `json:"deleteAfter,omitempty"`
	// RestorePoints names the points that are written before its data is deleted.
	RestorePoints []BackupRunRef `json:"restorePoints,omitempty"`
	// BackupFailure is why one of them failed. The data then stays until the removal is requested again.
	BackupFailure string `json:"backupFailure,omitempty"`
}

// EnvironmentListOut lists environments, sorted by URL and name.
type EnvironmentListOut struct {
	Environments []Environment `json:"environments"`
}
