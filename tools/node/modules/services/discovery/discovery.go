// Package discovery replaces Prometheus's package of plugins. Tests need only these two service
// discovery mechanisms, and the clients of cloud providers take most of the build time.
package discovery

import (
	_ "github.com/prometheus/prometheus/discovery/dns"
	_ "github.com/prometheus/prometheus/discovery/kubernetes"
)
