package testenv

import (
	"fmt"
	"os"
	"strings"
)

// CodeBlocks returns the code blocks of a Markdown file that are indented by four spaces, without the
// indentation. It leaves out the fenced blocks, which show output.
func CodeBlocks(page string) ([]string, error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return nil, err
	}
	var blocks []string
	var inBlock, inFence bool
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "```") {
			inFence = !inFence
		}
		code, indented := strings.CutPrefix(line, "    ")
		indented = indented && !inFence
		switch {
		case indented && inBlock:
			blocks[len(blocks)-1] += code
		case indented:
			blocks = append(blocks, code)
		}
		inBlock = indented
	}
	return blocks, nil
}

// CodeBlockFrom finds the first code line in a Markdown file that starts with prefix, and returns that line
// and the rest of its code block.
func CodeBlockFrom(page, prefix string) (string, error) {
	blocks, err := CodeBlocks(page)
	if err != nil {
		return "", err
	}
	for _, block := range blocks {
		if _, rest, found := strings.Cut("\n"+block, "\n"+prefix); found {
			return prefix + rest, nil
		}
	}
	return "", fmt.Errorf("file %s has no code block with a line that starts with %q", page, prefix)
}
