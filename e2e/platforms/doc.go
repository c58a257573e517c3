// Package platforms tests Mesh on Debian 13: `make run` in lab machines, and installations under systemd in
// virtual machines. The tests have the build tag platforms. Run them with `make test-platforms`.
package platforms
