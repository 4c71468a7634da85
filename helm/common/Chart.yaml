apiVersion: v2
name: common
description: Names, labels and Pod templates shared by the Sluice charts
type: library
version: 0.5.0
