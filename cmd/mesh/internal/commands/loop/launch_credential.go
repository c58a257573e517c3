package loop

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// checkCredentialFlags refuses the flags that do not suit the launch's source.
func (o launchOptions) checkCredentialFlags() error {
	files := o.credentialFiles
	if files == (credentialFiles{}) {
		return nil
	}
	if !launch.IsGitURL(o.Target) {
		return cli.UsageError("a repository's credential needs its URL: mesh launch GIT-URL")
	}
	address, err := giturl.Parse(o.Target)
	switch {
	case err != nil:
		return cli.UsageError("%v", err)
	case address.Scheme == giturl.SSH && files.token != "":
		return cli.UsageError("--token-file needs an https:// URL; for an SSH URL, leave it out to get a deploy key")
	case address.Scheme != giturl.SSH && files.key+files.knownHost != "":
		return cli.UsageError("--ssh-key and --known-hosts need an SSH URL, such as git@HOST:PATH")
	}
	return nil
}

// planLaunch plans a launch, and obtains a credential if the mesh cannot read the repository without one.
func planLaunch(ctx context.Context, a *cli.App, launcher *launch.Client, o launchOptions) (*launch.Plan, error) {
	if files := o.credentialFiles; files.token+files.key != "" {
		files.knownHost = cmp.Or(files.knownHost, ownKnownHosts(a))
		credential, err := readCredential(ctx, a, o.Target, files)
		if err != nil {
			return nil, err
		}
		o.Credential = &credential
		warnOfPlainHTTP(a, o.Target)
		return launcher.Plan(ctx, o.Options)
	}
	plan, err := launcher.Plan(ctx, o.Options)
	refusal, needsCredential := errors.AsType[*launch.CredentialError](err)
	if _, fromMesh := errors.AsType[*api.Error](err); o.dryRun && launch.IsGitURL(o.Target) && (needsCredential || fromMesh) {
		fmt.Fprintf(a.Stderr, "note: the mesh cannot read the repository, so this machine does: %v\n", err)
		return a.Launcher(nil).Plan(ctx, o.Options)
	}
	if !needsCredential {
		return plan, err
	}
	o.Target = refusal.Repository // the mesh may watch it over another protocol
	address, err := giturl.Parse(o.Target)
	if err != nil {
		return nil, err
	}
	if address.Scheme == giturl.SSH {
		return planWithDeployKey(ctx, a, launcher, o, address)
	}
	if !a.IsInteractive() {
		return nil, &cli.ExitError{Code: cli.ExitFailed, Message: refusal.Error(), Hints: []string{
			"if the repository is private, repeat the command with --token-file FILE; - is standard input",
		}}
	}
	fmt.Fprintf(a.Stderr, "%v\nEnter a token that can read the repository. The mesh stores it encrypted.\n", refusal)
	warnOfPlainHTTP(a, o.Target)
	token, err := a.PromptSecret(ctx, "access token")
	if err != nil {
		return nil, err
	}
	o.Credential = &schema.RepositoryCredential{User: o.credentialFiles.user, Password: strings.TrimSpace(string(token))}
	if o.Credential.Password == "" {
		return nil, cli.UsageError("no token was entered; nothing was changed")
	}
	return launcher.Plan(ctx, o.Options)
}

func warnOfPlainHTTP(a *cli.App, url string) {
	if strings.HasPrefix(url, "http://") {
		fmt.Fprintf(a.Stderr, "warning: %s uses plain HTTP, so the token is sent unencrypted\n", url)
	}
}

// planWithDeployKey prints a key for the operator to add to the repository. On a terminal it waits until the server accepts it.
func planWithDeployKey(ctx context.Context, a *cli.App, launcher *launch.Client, o launchOptions, address giturl.URL) (*launch.Plan, error) {
	hostKeys, err := gitHostKeys(ctx, a, o, address)
	if err != nil {
		return nil, err
	}
	private, public, err := loadOrCreateDeployKey(deployKeyFile(a, address))
	if err != nil {
		return nil, fmt.Errorf("create a deploy key: %w", err)
	}
	o.Credential = &schema.RepositoryCredential{User: o.credentialFiles.user, PrivateKey: private, HostKeys: hostKeys}
	for {
		plan, err := launcher.Plan(ctx, o.Options)
		refusal, isRefused := errors.AsType[*launch.CredentialError](err)
		if !isRefused {
			return plan, err
		}
		fmt.Fprintf(a.Stderr, "Add this deploy key to the repository, with read access only:\n\n%s mesh\n\n", public)
		failure := &cli.ExitError{Code: cli.ExitFailed, Message: refusal.Error(), Hints: []string{"add the key, then run the command again"}}
		if !a.IsInteractive() {
			return nil, failure
		}
		fmt.Fprint(a.Stderr, "Press Enter when you have added it. ")
		if _, err := cli.ReadWithTimeout(ctx, a, "an answer", func() (string, error) { return bufio.NewReader(a.Stdin).ReadString('\n') }); err != nil {
			return nil, cmp.Or(ctx.Err(), error(failure))
		}
	}
}
