package machines

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// SaveOwnContext stores a context. If that has the server's token, it first switches it and s.client to a new operator, so that the
// owner can revoke one workstation, and find it in the audit log.
func (s *ServerSetup) SaveOwnContext(ctx context.Context, store contexts.Store, file *apiclient.ContextFile) error {
	if file.Token != s.Server.Operator.Token {
		return store.Save(s.Name, *file)
	}
	if err := store.CheckAvailable(s.Name, *file); err != nil { // the new token would be lost
		return err
	}
	issued, err := addWorkstationOperator(ctx, s.Client)
	if err != nil {
		return fmt.Errorf("create an operator for this workstation: %w", err)
	}
	fmt.Fprintf(s.Stderr, "this workstation is the operator %s\n", issued.Name)
	file.Token = issued.Token
	s.Client.Close()
	s.Client = cli.NewAPIClient(apiclient.ContextFile{URL: s.Client.URL(), Fingerprint: file.Fingerprint, Token: file.Token})
	s.Client.Patience = cli.ReconnectTimeout
	return store.Save(s.Name, *file)
}

// addWorkstationOperator never takes over an existing operator, because two workstations can have the same name.
func addWorkstationOperator(ctx context.Context, client api.Caller) (api.OperatorToken, error) {
	list, err := api.OperatorList.Do(ctx, client, api.None{})
	if err != nil {
		return api.OperatorToken{}, err
	}
	var login string
	if current, err := user.Current(); err == nil {
		login = current.Username
	}
	host, _ := os.Hostname() // workstationName has a default
	base := workstationName(login, host)
	name := base
	for n := 2; slices.ContainsFunc(list.Operators, func(o api.Operator) bool { return o.Name == name }); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return api.OperatorAdd.Do(ctx, client, api.OperatorAddIn{Name: name, Grants: []api.Grant{{Role: "admin"}}})
}

var notInOperatorName = regexp.MustCompile(`[^a-z0-9._-]+`)

// workstationName returns USER@HOST as a valid name of an operator, with room for a number.
func workstationName(login, host string) string {
	clean := func(text string) string {
		return strings.Trim(notInOperatorName.ReplaceAllString(strings.ToLower(text), "-"), "-")
	}
	login = login[strings.LastIndex(login, `\`)+1:] // Windows adds the domain
	login = strings.TrimLeft(clean(login), "0123456789._-")
	host, _, _ = strings.Cut(host, ".")
	return fmt.Sprintf("%.24s@%.32s", cmp.Or(login, "admin"), cmp.Or(clean(host), "workstation"))
}
