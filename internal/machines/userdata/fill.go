package userdata

import (
	"encoding/base64"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// nonString matches every unquoted scalar that YAML 1.1 reads as another type than a string, and a few strings.
var nonString = regexp.MustCompile(`(?i)^([-+]?\.?\d[\da-fxotz_.:+ -]*|[-+]?\.(inf|nan)|yes|no|on|off|true|false|null|~|<<|)$`)

func (t template) fillCloudConfig(text string) (string, error) {
	root, err := parseCloudConfig(text)
	if err != nil {
		return "", err
	}
	if root == nil {
		return strings.ReplaceAll(text, t.prefix, ""), nil // the references are in comments
	}
	for _, n := range nodesOf(root) {
		if n.Kind == yaml.ScalarNode {
			t.fillScalar(n)
		}
	}
	filled, err := encode(root)
	if err != nil {
		return "", err
	}
	// Prefer the author's text if it means the same. The instance ID is a hash of the result, so a mere change of format
	// would run an existing guest's commands again.
	pasted := t.paste(text)
	if other, _ := parseCloudConfig(pasted); other != nil {
		if encoded, _ := encode(other); encoded == filled {
			return pasted, nil
		}
	}
	return filled, nil
}

func (t template) fillScalar(n *yaml.Node) {
	isBlock := n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0
	for i, reference := range t.references {
		if reference.SecretKey() != "" && strings.Contains(n.Value, t.marker(i)) {
			n.Style |= yaml.DoubleQuotedStyle // a password such as 0123 is not a number
		}
		if isBlock && strings.HasSuffix(n.Value, t.marker(i)+"\n") && strings.HasSuffix(t.values[i], "\n") {
			n.Value = strings.TrimSuffix(n.Value, "\n") // the value ends the block's last line itself
		}
	}
	if n.Value = t.paste(n.Value); !utf8.ValidString(n.Value) {
		n.Tag, n.Style, n.Value = "!!binary", yaml.TaggedStyle, base64.StdEncoding.EncodeToString([]byte(n.Value))
	}
}

// encode writes a cloud-config in a canonical form, with every string in double quotes. It modifies root.
func encode(root *yaml.Node) (string, error) {
	for _, n := range nodesOf(root) {
		isPlain := n.Style == 0
		n.HeadComment, n.LineComment, n.FootComment = "", "", ""
		if n.Style &= yaml.TaggedStyle; n.Style == 0 {
			n.Tag = ""
		}
		switch {
		case n.Kind != yaml.ScalarNode:
		case !isPlain || !nonString.MatchString(n.Value):
			n.Style |= yaml.DoubleQuotedStyle
		case n.Value == "":
			n.Value = "null"
		}
	}
	text, err := yaml.Marshal(root)
	return "#cloud-config\n" + string(text), err
}
