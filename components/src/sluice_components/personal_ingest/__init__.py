"""The steps that read the sources of a project with subjects, masks or pseudonyms."""
