"""The features screen."""

from fastapi import APIRouter

router = APIRouter()
