apiVersion: v2
name: common
description: Names, labels and parts of Pods that all charts of Sluice share
type: library
version: 0.1.0
