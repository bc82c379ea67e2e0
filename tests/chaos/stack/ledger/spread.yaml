x-encamp: {edition: 3, spread: true}
