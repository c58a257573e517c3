package composefile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// encryptedError is the result of parsing a SOPS file as an env file.
type encryptedError struct {
	file string
	text []byte
}

func (e *encryptedError) Error() string {
	return "env file " + displayPath(e.file) + " is encrypted with SOPS; use the output of sops decrypt here, " +
		"or pass the file to mesh config import or mesh launch --env-file, which decrypt it"
}

// refuseCiphertext fails for a SOPS file. Every parser of env files calls it, so that ciphertext never becomes a value.
func refuseCiphertext(file string, text []byte) error {
	if sopsfile.HasCiphertext(text) {
		return &encryptedError{file: file, text: text}
	}
	return nil
}

// DecryptEnvFile is like [ReadEnvFile], but runs sops if the file is encrypted. The user must have named the file, because its
// metadata decides which key servers sops contacts.
func DecryptEnvFile(ctx context.Context, file string) (map[string]string, error) {
	text, err := readFileWithSizeLimit(file)
	if err != nil {
		return nil, err
	}
	plaintext := sopsfile.Plaintext{Text: text}
	if sopsfile.HasCiphertext(textfile.ToUTF8(text)) {
		if plaintext, err = sopsfile.Decrypt(ctx, file, text); err != nil {
			return nil, fmt.Errorf("decrypt %s: %w", displayPath(file), err)
		}
	}
	return ParsePlaintext(file, plaintext)
}

// ParsePlaintext returns what [ReadEnvFile] would have returned before the file was encrypted.
func ParsePlaintext(file string, plaintext sopsfile.Plaintext) (map[string]string, error) {
	if plaintext.Text == nil {
		return plaintext.Values, nil
	}
	values, err := ParseEnvFile(file, plaintext.Text)
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(plaintext.Values)) {
		name := sopsfile.VariableOf(key)
		if _, isVariable := values[name]; !isVariable && name != "" { // SOPS has dropped any empty lines of that value
			return nil, fmt.Errorf(`env file %s: SOPS took %.128q for a key, and left it readable, but it is part of a value; `+
				`with sops edit, write that value on one line, with \n`, displayPath(file), key)
		}
	}
	return values, nil
}

// encryptedVariables returns a placeholder for each variable of a committed SOPS file. Their values are required from the config.
func (p *project) encryptedVariables(file string, text []byte) (map[string]string, error) {
	s := p.source
	relative, _ := s.relativePath(file)
	names, err := sopsfile.ListVariables(file, text)
	if err != nil {
		return nil, fmt.Errorf("env file %s: %w", relative, err)
	}
	values := map[string]string{}
	for _, name := range names {
		values[name] = s.deferValue(deferredValue{expression: schema.RequireEncrypted(name, relative)})
	}
	if _, seen := s.encrypted[relative]; seen {
		return values, nil
	}
	const shown = 10
	p.addWarning(relative, `is encrypted with SOPS, so the config must have %s; add the file to "files" of the module's "config" in mesh.json, `+
		"or pass it to mesh config import", shortlist.Join(names, ", ", shown))
	for other, otherValues := range sortedByKey(s.encrypted) {
		if shared := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return otherValues[name] == "" }); len(shared) > 0 {
			p.addWarning(relative, "%s also has %s, and the config has one value for both; if they differ, rename one",
				other, shortlist.Join(shared, ", ", shown))
		}
	}
	s.encrypted[relative] = values
	return values, p.budget.spend(nodeCost*len(names)*len(s.encrypted), relative)
}

// isEncrypted reports whether a variable's value comes from a SOPS file, at least in part.
func (s *sourceProject) isEncrypted(value string) bool { return strings.Contains(value, s.marker) }

// evaluateEncrypted is like [project.evaluate] for a variable whose value has placeholders from [project.encryptedVariables].
// The Compose file's default does not apply, because the encrypted file sets the variable.
func (p *project) evaluateEncrypted(x schema.ConfigExpression, value string, f field, use Use) string {
	s := p.source
	s.result.Variables = append(s.result.Variables, Variable{Name: x.Name, Where: f.position(), Use: use, Required: true})
	if use != UseRunTime {
		s.addErrorAt(f, "the variable's value is encrypted; %s", howToFix(x.Name))
		return ""
	}
	if strings.HasSuffix(x.Operator, "+") {
		f.expanding = append(slices.Clip(f.expanding), x.Name)
		return p.interpolate(x.Text, f, use)
	}
	x.Operator = "-"
	x.Text = value
	return s.deferValue(deferredValue{expression: x})
}
