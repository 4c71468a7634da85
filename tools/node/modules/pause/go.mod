module sluice.dev/node/pause

go 1.27.0
