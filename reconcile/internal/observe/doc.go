// Package observe groups the controller's code that reports what runs.
//
//   - status serves mesh status, why, trace and graph, and drift finds the nodes that differ from their declarations.
//   - monitoring serves resource use and Prometheus metrics.
//   - dashboard serves the web pages.
package observe
