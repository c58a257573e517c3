package api

import "time"

// The methods that manage sign-in to the dashboard.
var (
	// SignInLink creates a single-use link that signs the caller in to the dashboard.
	SignInLink = Call[SignInLinkIn, SignInLinkOut]{"signin", "link", "mesh:signin:link", Mutation}
	// SignInInvite creates a single-use link, valid for a day, with which an operator sets a password for the dashboard.
	SignInInvite = Call[OperatorRef, SignInLinkOut]{"signin", "invite", "mesh:iam:write", Mutation}
	// SignInShow returns the dashboard's public URL and the OIDC provider, without its client secret.
	SignInShow = Call[None, SignInSettings]{"signin", "show", "mesh:iam:read", Query}
	// SignInSetURL sets or clears the address at which browsers reach the dashboard.
	SignInSetURL = Call[SignInURLIn, SignInSettings]{"signin", "setURL", "mesh:iam:write", Mutation}
	// OIDCSet checks an OIDC provider's discovery document and replaces the current provider.
	OIDCSet = Call[OIDCSetIn, SignInSettings]{"signin", "setOIDC", "mesh:iam:write", Mutation}
	// OIDCRemove removes the OIDC provider and signs out its users.
	OIDCRemove = Call[None, None]{"signin", "removeOIDC", "mesh:iam:write", Mutation}

	// GroupList lists the roles that are mapped to the identity provider's groups.
	GroupList = Call[None, GroupListOut]{"groups", "list", "mesh:iam:read", Query}
	// GroupGrant maps a group to a role. The caller must have every permission of the role.
	GroupGrant = Call[GroupMapping, None]{"groups", "grant", "mesh:iam:write", Mutation}
	// GroupRevoke removes a mapping, and signs out the users who are left without a role.
	GroupRevoke = Call[GroupMapping, None]{"groups", "revoke", "mesh:iam:write", Mutation}

	// SessionList lists the open dashboard sessions.
	SessionList = Call[None, SessionListOut]{"sessions", "list", "mesh:iam:read", Query}
	// SessionRevoke ends one dashboard session, or all sessions and unused links of an operator.
	SessionRevoke = Call[SessionRevokeIn, SessionRevokeOut]{"sessions", "revoke", "mesh:iam:write", Mutation}
)

// The default and the longest validity of a sign-in link.
const (
	DefaultLinkValidity = 5 * time.Minute
	MaxLinkValidity     = 24 * time.Hour
)

// OIDCCallbackPath follows the dashboard's address in the redirect URI that is registered with the provider.
const OIDCCallbackPath = "/signin/callback"

// SignInLinkIn requests a sign-in link.
type SignInLinkIn struct {
	ValidSeconds int `json:"validSeconds,omitempty"` // at most one day; 0 means five minutes
}

// SignInLinkOut is a new sign-in link. The controller stores only a hash and cannot show it again.
type SignInLinkOut struct {
	Operator  string    `json:"operator"`            // the operator that the link signs in
	Path      string    `json:"path"`                // path and query, to append to an address of the dashboard
	PublicURL string    `json:"publicURL,omitempty"` // the dashboard's address, if one is set
	Expires   time.Time `json:"expires"`
}

// SignInSettings describes how browsers sign in.
type SignInSettings struct {
	PublicURL string        `json:"publicURL,omitempty"` // the address at which browsers reach the dashboard
	OIDC      *OIDCProvider `json:"oidc,omitempty"`      // absent if no provider is configured
}

// SignInURLIn sets the dashboard's public URL.
type SignInURLIn struct {
	URL string `json:"url,omitempty"` // such as https://mesh.example.com; empty clears it
}

// OIDCProvider is an OpenID Connect provider and the client that is registered with it.
type OIDCProvider struct {
	Issuer      string   `json:"issuer"`                // must equal the issuer in the provider's discovery document
	ClientID    string   `json:"clientID"`              // ID of the client, as registered with the provider
	CA          string   `json:"ca,omitempty"`          // PEM certificates to trust in addition to the public CAs
	GroupsClaim string   `json:"groupsClaim,omitempty"` // comma-separated claims that list a user's groups; defaults to groups, or email,hd for Google
	Scopes      []string `json:"scopes,omitempty"`      // defaults to openid, profile, email and, if the provider lists it, groups
}

// OIDCSetIn configures the OIDC provider.
type OIDCSetIn struct {
	OIDCProvider
	ClientSecret string `json:"clientSecret,omitempty"` // empty for a public client
}

// GroupMapping gives a role to every member of one of the identity provider's groups.
type GroupMapping struct {
	Group string `json:"group"` // as it appears in the groups claim
	Grant
}

// GroupListOut holds the group mappings, sorted by group.
type GroupListOut struct {
	Mappings []GroupMapping `json:"mappings"`
}

// Values of Session.Method.
const (
	SessionByLink     = "link"
	SessionByOIDC     = "oidc"
	SessionByPassword = "password"
)

// Session is a browser that is signed in to the dashboard.
type Session struct {
	ID        string    `json:"id"`        // identifies the session, but cannot authenticate it
	Operator  string    `json:"operator"`  // name of the operator
	Method    string    `json:"method"`    // how the operator signed in
	Address   string    `json:"address"`   // IP address of the browser, or of its proxy, at sign-in
	UserAgent string    `json:"userAgent"` // as sent by the browser at sign-in
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires"`
}

// SessionListOut holds the open sessions, newest first.
type SessionListOut struct {
	Sessions []Session `json:"sessions"`
}

// SessionRevokeIn selects sessions by exactly one of its fields.
type SessionRevokeIn struct {
	ID       string `json:"id,omitempty"`       // end this session
	Operator string `json:"operator,omitempty"` // end all sessions and unused links of this operator
}

// SessionRevokeOut reports how many sessions ended.
type SessionRevokeOut struct {
	Revoked int `json:"revoked"` // number of sessions
}
