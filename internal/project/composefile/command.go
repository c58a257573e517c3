package composefile

import "github.com/mattn/go-shellwords"

// warnOfTruncatedCommands warns of each string command or entrypoint that has an unquoted shell operator.
// compose-go silently drops the operator and the text after it.
func (p *project) warnOfTruncatedCommands(model map[string]any) {
	services, _ := model["services"].(map[string]any)
	for name, value := range sortedByKey(services) {
		service, _ := value.(map[string]any)
		for _, key := range []string{"entrypoint", "command"} {
			text, _ := service[key].(string)
			parser := shellwords.NewParser()
			if _, err := parser.Parse(text); err == nil && parser.Position >= 0 {
				p.addWarning("services."+name+"."+key, "as in Compose, the text is cut at the first unquoted shell operator (; & | < >). "+
					"Quote that argument, or use sh -c '…'")
			}
		}
	}
}
