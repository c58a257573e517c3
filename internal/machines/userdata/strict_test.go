package userdata

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// mergeScript reads a list of user data. For each, it prints the cloud-config and the scripts that cloud-init finds.
const mergeScript = `
import json, sys
from cloudinit import handlers, helpers, user_data
from cloudinit.handlers.cloud_config import CloudConfigPartHandler
paths = helpers.Paths({"cloud_dir": sys.argv[1], "run_dir": sys.argv[1]})
for text in json.load(sys.stdin):
    config, scripts = CloudConfigPartHandler(paths), []
    def visit(data, name, payload, headers):
        if headers["Content-Type"] == "text/cloud-config":
            config.handle_part(data, "text/cloud-config", name, payload, None, headers)
        else:
            scripts.append(payload)
    handlers.walk(user_data.UserDataProcessor(paths).process(text), visit, None)
    print(config.cloud_buf, scripts)
`

func TestCloudInitStopsAtFirstFailureInEveryFormat(t *testing.T) {
	testenv.SkipShort(t)
	const (
		library  = "/var/cache/mesh-lab/cloud-init/usr/lib/python3/dist-packages"
		commands = header + "runcmd: [a, b]\n"
		strict   = "{'runcmd': ['set -e', 'a', 'b']} "
		script   = "['#!/bin/sh']"
	)
	if _, err := os.Stat(library); err != nil {
		t.Skipf("scripts/deps unpacks cloud-init only for root: %v", err)
	}
	cases := []struct{ text, want string }{
		{commands, strict + "[]"},
		{multipartStart + commands + "--b--\n", strict + script},
		{multipartStart + commands, strict + script},
		{strings.ReplaceAll(multipartStart+commands+"--b--\n", "\n", "\r\n"), strict + script},
		{multipartStart + "runcmd: [a]\n--b\nMerge-Type: list(append)+dict(recurse_list)\n\n" + header + "runcmd: [b]\n--b--\n", strict + script},
		{multipartStart + "{}\n--b\nContent-Transfer-Encoding: base64\n\n" + base64.StdEncoding.EncodeToString([]byte(commands)), strict + script},
		{"#cloud-config-archive\n- content: 'runcmd: [a, b]'\n", strict + "[]"},
		{multipartStart + "a: 1\n--b--\n", "{'a': 1} " + script},
		{"Content-Type: text/cloud-config\n\na: 1\n", "{'a': 1} []"},
		{"#!/bin/runcmd", "None ['#!/bin/runcmd']"},
	}
	var texts []string
	for _, c := range cases {
		texts = append(texts, StopAtFirstFailure(c.text))
	}
	input, _ := json.Marshal(texts) // strings always marshal
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", mergeScript, t.TempDir())
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+library), bytes.NewReader(input), &stderr
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("run cloud-init's parser: %v\n%s", err, &stderr)
	}
	lines := strings.Split(string(output), "\n")
	for i, c := range cases {
		if lines[i] != c.want {
			t.Errorf("cloud-init reads %q as %s, want %s", c.text, lines[i], c.want)
		}
	}
}
