package secrets

import (
	"context"
	"fmt"
	"regexp"

	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// checkGivenValue refuses SOPS ciphertext, and an env file from whose values the node would drop text.
func checkGivenValue(ctx context.Context, q extension.Queryer, in api.SecretGiveIn) error {
	if sopsfile.HasCiphertext(textfile.ToUTF8(in.Value)) {
		return &api.Error{
			Code: api.CodeInvalidInput, Message: "the value is encrypted with SOPS, and a node has no key; nothing was stored",
			Remedy: "give its plaintext: sops decrypt FILE | " + giveCommand(in),
		}
	}
	mesh, err := inventory.MeshOf(ctx, q, in.Node)
	if err != nil {
		return err
	}
	document := mesh.On(in.Module, in.Node).Document
	for _, r := range document.Resources {
		// A later file may refer to an earlier one, which only the node can read.
		if r.EnvFileFormat != schema.EnvFileCompose || len(r.EnvFiles) == 0 || r.EnvFiles[0] != document.OwnSecrets[in.Name].Path {
			continue
		}
		if _, err := composefile.ParseEnvFile(in.Name, withVariablesOf(r, in.Value)); err != nil {
			return &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "correct the file, then run " + giveCommand(in) + " --file FILE"}
		}
	}
	return nil
}

func giveCommand(in api.SecretGiveIn) string {
	command := "mesh secret give " + in.Module + " " + in.Name
	switch {
	case in.Previews:
		return command + " --previews"
	case in.Node != "":
		return command + " --node " + in.Node
	}
	return command
}

var referableName = regexp.MustCompile(`^\w+$`)

// withVariablesOf defines a container's variables at the start of an env file, which may refer to them. It adds no line.
func withVariablesOf(r schema.Resource, envFile []byte) (text []byte) {
	for name := range r.Env {
		if referableName.MatchString(name) {
			text = fmt.Appendf(text, "%s='set' ", name)
		}
	}
	return append(text, textfile.ToUTF8(envFile)...)
}
