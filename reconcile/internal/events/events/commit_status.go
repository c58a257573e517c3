package events

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

func isForge(format string) bool {
	return format == api.WebhookGitHub || format == api.WebhookGitLab || format == api.WebhookGitea
}

// commitStatus is the outcome of a build or deploy. It is never pending: GitLab refuses a repeated pending status, and
// delivery is at least once. It omits the cause, because the repository may be public.
type commitStatus struct {
	repository, commit string
	name, description  string
	failed             bool
}

// commitStatusOf returns the status that an event gives a commit, if any.
func commitStatusOf(event api.Event) (commitStatus, bool) {
	var data struct {
		Repository, Commit, Kind, Next, CancelledBy, UndoneCommit string
		SameBuild                                                 bool
		Version                                                   int64
	}
	if json.Unmarshal(event.Data, &data) != nil || !commitHash.MatchString(data.Commit) {
		return commitStatus{}, false
	}
	module := strings.TrimPrefix(event.Subject, "module/")
	status := func(stage, description string, failed bool) commitStatus {
		return commitStatus{data.Repository, data.Commit, "mesh/" + module + "/" + stage, description, failed}
	}
	switch event.Type {
	case "build.failed":
		return status("build", "The build failed; see "+data.Next, true), true
	case "build.published", "build.recovered":
		return status("build", "Built", false), true
	case "release.succeeded":
		if data.Kind == api.ReleaseRollback && commitHash.MatchString(data.UndoneCommit) {
			data.Commit = data.UndoneCommit
			return status("deploy", fmt.Sprintf("Rolled back by v%d; see mesh history %s", data.Version, module), true), true
		}
		return status("deploy", fmt.Sprintf("Deployed as v%d", data.Version), false), data.Kind == api.ReleaseDeploy
	case "release.failed", "release.rolled-back":
		blamesCommit := data.Kind == api.ReleaseDeploy && data.CancelledBy == "" && !data.SameBuild
		return status("deploy", fmt.Sprintf("Release v%d failed; see mesh history %s", data.Version, module), true), blamesCommit
	}
	return commitStatus{}, false
}

// coversRepository reports whether the mesh fetches the webhook's repository from address.
func (to receiver) coversRepository(address string) bool {
	return strings.EqualFold(repositoryKey(address), repositoryKey(cmp.Or(to.Options.Repository, to.URL)))
}

// repositoryKey returns a repository's host and path. It omits the port, which differs between a forge's SSH and HTTPS addresses.
func repositoryKey(address string) string {
	if !strings.Contains(address, "://") { // user@host:path
		address = "ssh://" + strings.Replace(address, ":", "/", 1)
	}
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	return u.Hostname() + "/" + projectPath(u)
}

func projectPath(u *url.URL) string { return strings.TrimSuffix(strings.Trim(u.Path, "/"), ".git") }

// findRepository returns the watched repository whose commits get the webhook's statuses.
func (to receiver) findRepository(watched []api.Repository) (api.Repository, *api.Error) {
	for _, repository := range watched {
		if to.coversRepository(repository.URL) {
			return repository, nil
		}
	}
	return api.Repository{}, &api.Error{
		Code:    api.CodeNotFound,
		Message: fmt.Sprintf("webhook %s gets no commit statuses, because the mesh does not watch %s", to.ID, cmp.Or(to.Options.Repository, to.URL)),
		Remedy:  "add the repository; or, if mesh repo ls shows it under another address, replace the webhook with one that has --repository ADDRESS",
	}
}

// statusURL derives the API's address from the repository's web address.
func statusURL(format string, repository *url.URL, commit string) string {
	project, server := projectPath(repository), url.URL{Scheme: repository.Scheme, Host: strings.ToLower(repository.Host)}
	switch {
	case format == api.WebhookGitLab:
		return server.String() + "/api/v4/projects/" + url.PathEscape(project) + "/statuses/" + commit
	case format == api.WebhookGitea: // it may be served under a path
		prefix, owner := path.Split(path.Dir(project))
		server.Path = path.Join("/", prefix, "api/v1/repos", owner, path.Base(project))
	case server.Host == "github.com" || strings.HasSuffix(server.Host, ".ghe.com"):
		server.Scheme, server.Host, server.Path = "https", "api."+server.Host, "/repos/"+project
	default: // GitHub Enterprise Server
		server.Path = "/api/v3/repos/" + project
	}
	return server.String() + "/statuses/" + commit
}

func (s *sender) postStatus(ctx context.Context, status commitStatus) error {
	repository, err := url.Parse(s.URL)
	if err != nil {
		return withoutURL(err)
	}
	headers, failure := map[string]string{"Authorization": "token " + s.token}, "failure"
	if s.Format == api.WebhookGitLab {
		headers, failure = map[string]string{"PRIVATE-TOKEN": s.token}, "failed"
	}
	// GitHub refuses a description of more than 140 characters.
	fields := map[string]string{"state": "success", "context": status.name, "description": fmt.Sprintf("%.140s", status.description)}
	if status.failed {
		fields["state"] = failure
	}
	body, _ := json.Marshal(fields) // cannot fail for strings
	return post(ctx, statusURL(s.Format, repository, status.commit), body, headers)
}
