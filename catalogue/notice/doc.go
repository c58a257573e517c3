// Package notice parses and authenticates incoming push webhooks ("notices") from git forges. It
// does no I/O. A payload is used only to identify the repository to poll, never for its contents.
//
// # Supported senders
//
//	GitHub          X-GitHub-Event, X-Hub-Signature-256: sha256=<hex>
//	Gitea, Forgejo  X-Gitea-Event or X-Forgejo-Event; X-Gitea-Signature, X-Forgejo-Signature: <hex>
//	                and X-Hub-Signature-256 with the same value
//	GitLab          X-Gitlab-Event; X-Gitlab-Token: the secret itself; if a signing token is
//	                set, webhook-id, webhook-timestamp, webhook-signature: v1,<base64>
//	Bitbucket       X-Event-Key, X-Hub-Signature: sha256=<hex>
//	others          X-Hub-Signature-256, or the three Standard Webhooks headers
//
// Every <hex> is the HMAC-SHA256 of the body, keyed with the secret. Gitea signs the JSON payload
// even when it sends a form. Standard Webhooks signs "<id>.<timestamp>.<body>", keyed with the
// base64-decoded part of the secret after "whsec_". A secret from [NewSecret] works with all of them.
//
// A request must carry at least one signature or token, and all that it carries must be valid.
// Timestamps are not checked, because a replayed webhook only triggers a poll.
package notice
