// Package bare tests a mesh on an air-gapped machine that has only a container engine: no Go, Git, PostgreSQL
// or RabbitMQ. The mesh is installed once from an offline installation directory, with the commands in
// docs/getting-started/install.md. The tests share that mesh and run sequentially, in file name order.
package bare
