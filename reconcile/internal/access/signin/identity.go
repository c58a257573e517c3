package signin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
)

// operatorPrefix starts the operator name of every OIDC user. `mesh operator add` rejects names with a colon.
const operatorPrefix = "oidc:"

// memberLifetime is how long after a sign-in an OIDC user remains an operator, and so counts as an approver. If
// only open sessions counted, a batch requested at night would need no approval.
const memberLifetime = 30 * 24 * time.Hour

const maxSubject = 255 // OpenID Connect Core, section 2

var labelPattern = regexp.MustCompile(`^[A-Za-z0-9][\w.@+-]{0,79}$`)

// claims holds the claims of an ID token or a user info response.
type claims map[string]any

// lookup returns the named claim, or nil. If there is no claim with the exact name, dots select nested fields.
func (c claims) lookup(name string) any {
	if value, ok := c[name]; ok {
		return value
	}
	outer, inner, _ := strings.Cut(name, ".")
	if nested, ok := c[outer].(map[string]any); ok {
		return claims(nested).lookup(inner)
	}
	return nil
}

// verification returns the claim that confirms the named one, or "" if it needs none. Users can enter any address or
// number in their profile.
func verification(claim string) string {
	if claim == "email" || claim == "phone_number" {
		return claim + "_verified"
	}
	return ""
}

// lacks reports whether the named claim or its verification is absent.
func (c claims) lacks(name string) bool {
	verified := verification(name)
	return c.lookup(name) == nil || (verified != "" && c[verified] == nil)
}

// complete adds the named claims and the user's name from info, where c lacks them. A claim and its verification always
// come from the same source.
func (c claims) complete(info claims, names []string) {
	for _, name := range append([]string{"email", "preferred_username"}, names...) {
		if value := info.lookup(name); value != nil && c.lacks(name) {
			c[name] = value
			if verified := verification(name); verified != "" {
				c[verified] = info[verified]
			}
		}
	}
}

// identity is a user as the provider describes it. Only the issuer and the subject identify the user.
type identity struct {
	issuer, subject string
	label           string // a name that people recognise
	groups          []string
	unverified      string // a groups claim that was ignored, because the provider has not verified it
	omitted         string // a groups claim that the provider left out, because it is too long
	personal        bool   // the address was ignored, because Google does not manage it
}

func newIdentity(config api.OIDCProvider, subject string, all claims) (identity, error) {
	if subject == "" || len(subject) > maxSubject || store.SanitizeText(subject) != subject {
		return identity{}, fmt.Errorf("the ID token's subject must be text of 1 to %d bytes", maxSubject)
	}
	user := identity{issuer: config.Issuer, subject: subject, label: "user"}
	candidates := []any{all["email"], all["preferred_username"], subject}
	if verified := all["email_verified"]; verified == false || verified == "false" {
		candidates = candidates[1:]
	}
	for _, candidate := range candidates {
		if label, _ := candidate.(string); labelPattern.MatchString(label) {
			user.label = strings.ToLower(label)
			break
		}
	}
	for _, name := range groupsClaims(config) {
		user.addGroups(all, name)
	}
	return user, nil
}

// groupsClaims returns the names of the claims whose values count as groups.
func groupsClaims(config api.OIDCProvider) []string {
	names := strings.Split(config.GroupsClaim, ",")
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	return names
}

func (u *identity) addGroups(all claims, name string) {
	claim := all.lookup(name)
	if verified := verification(name); claim != nil && verified != "" && all[verified] != true && all[verified] != "true" {
		u.unverified = name
		return
	}
	// A personal Google account keeps an address after its owner has lost the mailbox.
	if email, _ := claim.(string); u.issuer == googleIssuer && name == "email" && all["hd"] == nil && !strings.HasSuffix(email, "@gmail.com") {
		u.personal = true
		return
	}
	// Above 200 groups, Entra ID sends a reference to Microsoft Graph in place of the list.
	if references, _ := all["_claim_names"].(map[string]any); claim == nil && references[name] != nil {
		u.omitted = name
	}
	groups, isList := claim.([]any)
	if !isList {
		groups = []any{claim} // some providers send a single group as a string
	}
	for _, value := range groups {
		if group, _ := value.(string); group != "" && store.SanitizeText(group) == group {
			u.groups = append(u.groups, group)
		}
	}
}

// operatorName returns the name that the user got at the first sign-in, or else an unused one. A label that is
// taken gets a suffix, so a reassigned email address does not inherit another person's name.
func (u identity) operatorName(ctx context.Context, tx pgx.Tx) (name string, err error) {
	plain, sum := operatorPrefix+u.label, sha256.Sum256([]byte(u.issuer+" "+u.subject))
	return store.Value[string](ctx, tx, "look up the operator for OIDC subject "+u.subject, `
SELECT coalesce((SELECT operator FROM mesh.oidc_identities WHERE issuer = $1 AND subject = $2),
  CASE WHEN EXISTS (SELECT FROM mesh.oidc_identities WHERE operator = $3) OR EXISTS (SELECT FROM mesh.operators WHERE name = $3) THEN $4 ELSE $3 END)`,
		u.issuer, u.subject, plain, fmt.Sprintf("%s~%x", plain, sum[:4]))
}

// admit makes the user an operator with the roles of the user's groups, or returns [iam.ErrNoMappedGroup].
func (u identity) admit(ctx context.Context, tx pgx.Tx, now time.Time) (who principal, err error) {
	if who.operator, err = u.operatorName(ctx, tx); err != nil {
		return who, err
	}
	if err := iam.PutMember(ctx, tx, who.operator, u.groups, now.Add(memberLifetime)); err != nil {
		return who, err
	}
	err = tx.QueryRow(ctx, `
WITH known AS (INSERT INTO mesh.oidc_identities (issuer, subject, operator) VALUES ($1, $2, $3) ON CONFLICT (issuer, subject) DO NOTHING)
SELECT token_sha256 FROM mesh.operators WHERE name = $3`, u.issuer, u.subject, who.operator).Scan(&who.tokenHash)
	if err != nil {
		return who, fmt.Errorf("store the identity of %s: %w", who.operator, err)
	}
	who.resources = []string{u.auditResource()}
	return who, nil
}

func (u identity) auditResource() string { return "subject/" + u.subject }

// recordRefusal audits the sign-in of a user without a role. The user may have had one before, so the user's
// other sessions end too.
func (u identity) recordRefusal(r *http.Request, tx pgx.Tx) error {
	ctx := r.Context()
	if _, err := lockSettings(ctx, tx); err != nil { // keeps another user from taking the name meanwhile
		return err
	}
	name, err := u.operatorName(ctx, tx)
	if err != nil {
		return err
	}
	if err := iam.RemoveMember(ctx, tx, name); err != nil {
		return err
	}
	return audit(r, tx, name, api.SessionByOIDC, api.CodeForbidden, u.auditResource())
}

func (u identity) noRoleError(claim string) error {
	cause := fmt.Sprintf("the identity provider sent no groups in the claim %q", claim)
	remedy := "ask an administrator to add you to a group, or to check that the provider adds this claim to the ID token. " +
		"For a provider without groups, such as Google, mesh oidc set --groups-claim " + googleClaims + " allows grants to an address or a domain"
	switch {
	case u.unverified != "":
		cause = fmt.Sprintf("the identity provider has not verified the claim %q", u.unverified)
		remedy = "verify it at the provider; if that never sends " + verification(u.unverified) + ", ask an administrator to choose another groups claim"
	case u.personal:
		cause, remedy = "this is a personal Google account whose address Google does not manage", "sign in with a Gmail or Google Workspace account"
	case u.omitted != "":
		cause = fmt.Sprintf("the identity provider omitted the claim %q, because the user has too many groups", u.omitted)
		remedy = "ask an administrator to send only the groups that are assigned to the application, or to use app roles with --groups-claim roles"
	case len(u.groups) > 0:
		cause, remedy = "none is mapped to the groups "+excerpt(strings.Join(u.groups, ", ")), "ask an administrator to run mesh oidc grant GROUP ROLE"
	}
	return &api.Error{Code: api.CodeForbidden, Message: u.label + " has no role in this mesh: " + cause, Remedy: remedy}
}
