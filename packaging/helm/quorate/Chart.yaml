apiVersion: v2
name: quorate
description: A Redis-compatible store of three equal pods that never loses an acknowledged write
home: https://github.com/quorate/quorate
version: 0.9.0
appVersion: "0.9.0"
