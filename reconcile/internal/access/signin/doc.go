// Package signin is the extension that signs browsers in to the dashboard, with a single-use link, a password or
// an OpenID Connect provider. It sets and reads cookies, but serves no routes: the dashboard does, and also
// rejects cross-site requests.
//
// A session only names an operator. Permissions are read on every request, so role changes apply at once.
//
// The methods of [Service] that take a request return an [api.Error] when they refuse it. Its message and
// remedy are plain text for the user. Any other error is internal, and must be logged instead of shown.
//
// # Sessions and links
//
// The database holds only hashes of sessions and links. The cookie is HttpOnly, Secure and SameSite=Lax, and /api does
// not accept it. Opening a link only shows a button, so a chat program's preview does not use it up.
//
// # Passwords
//
//   - Only an invitation or the current password sets one. Otherwise a session, which lasts hours, could become permanent access.
//     A session with mesh:iam:write can do that anyway, by inviting any operator, so each password records its inviter.
//   - A password is bound to the operator's token, so replacing a leaked token also revokes a password that was set with it.
//   - Unknown names cost the same hash and have the same limits as known ones, so responses do not reveal who has a password.
//   - A browser that has given the password gets a cookie, and with it limits and a queue that strangers cannot use up.
//   - Each controller counts attempts in memory and logs failures, so that anonymous requests write nothing to the database.
//
// # OIDC
//
// A provider is stored only if its discovery document can be read. The first sign-in creates an operator. Its name is
// the email address unless that is unverified, and otherwise the user name or subject. The name belongs permanently to
// the issuer and subject, so another user with the same address gets a suffix, and none can become an operator that has
// a token.
//
// # Effect of changes on open sessions
//
//   - A role, grant or group mapping changes: It applies at once. An OIDC user who has no role left is signed out.
//   - An operator is removed, or its token is replaced or expires: Its sessions, unused links and password end.
//   - An operator sets a password or downloads a context file: Its other sessions and unused links end.
//   - mesh oidc set, mesh oidc rm: All OIDC sessions end.
//   - The mesh is restored: All sessions and links end.
//   - A user or their groups change at the provider: None until the next sign-in. To lock the user out at once, disable
//     them there and run mesh operator rm.
package signin
