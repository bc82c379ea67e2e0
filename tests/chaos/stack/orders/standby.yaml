services:
  db:
    x-encamp: {postgres: {standby: 1}}
